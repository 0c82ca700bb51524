//! The normal form of JSON, written without regard for speed.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;

/// The limit for nested arrays and objects. The reader calls itself for each level. `serde_json` has about
/// the same limit.
const MAX_DEPTH: usize = 128;

pub(super) fn canonical_json(raw: &[u8]) -> Option<Vec<u8>> {
    let text = str::from_utf8(raw).ok()?;
    // The reader below expects valid syntax.
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let mut form = Vec::with_capacity(raw.len());
    Reader(text).value(MAX_DEPTH, &mut form)?;
    Some(form)
}

/// A reader that holds the unread rest of a document.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    /// Reads one value, which may nest `levels` deep, and appends its normal form.
    fn value(&mut self, levels: usize, form: &mut Vec<u8>) -> Option<()> {
        if self.eat('[') {
            let levels = levels.checked_sub(1)?;
            form.push(b'[');
            while !self.eat(']') {
                self.value(levels, form)?;
                form.push(b',');
            }
            form.pop_if(|last| *last == b',');
            form.push(b']');
        } else if self.eat('{') {
            let levels = levels.checked_sub(1)?;
            let mut members = BTreeMap::new();
            while !self.eat('}') {
                let (name, mut member) = (self.string()?, Vec::new());
                self.value(levels, &mut member)?;
                if members.insert(name, member).is_some() {
                    return None;
                }
            }
            form.push(b'{');
            for (name, member) in members {
                serde_json::to_writer(&mut *form, &name).ok()?;
                form.push(b':');
                form.extend(member);
                form.push(b',');
            }
            form.pop_if(|last| *last == b',');
            form.push(b'}');
        } else if self.0.starts_with('"') {
            serde_json::to_writer(form, &self.string()?).ok()?;
        } else {
            let end = self.0.find([',', ']', '}', ' ', '\t', '\n', '\r']).unwrap_or(self.0.len());
            let (word, rest) = self.0.split_at(end);
            self.0 = rest;
            form.extend(
                if word.starts_with(['t', 'f', 'n']) { word.to_owned() } else { number(word)? }.bytes(),
            );
        }
        Some(())
    }

    /// Skips white space and separators, and then consumes `bracket` if it comes next.
    fn eat(&mut self, bracket: char) -> bool {
        self.0 = self.0.trim_start_matches([' ', '\t', '\n', '\r', ',', ':']);
        let rest = self.0.strip_prefix(bracket);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn string(&mut self) -> Option<String> {
        let mut values = serde_json::Deserializer::from_str(self.0).into_iter();
        let text = values.next()?.ok()?;
        self.0 = self.0.split_at(values.byte_offset()).1;
        Some(text)
    }
}

/// Returns the sign, the digits without zeros at both ends, and the power of ten: `1200` and `1.2E+3` become
/// `12e2`.
fn number(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{}{fraction}", whole.trim_start_matches('-'));
    let significant = digits.trim_end_matches('0');
    let zeros = digits.len() - significant.len();
    let significant = significant.trim_start_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    match i128::from(exponent.parse::<i64>().ok()?) + zeros as i128 - fraction.len() as i128 {
        0 => Some(format!("{sign}{significant}")),
        power => Some(format!("{sign}{significant}e{power}")),
    }
}
