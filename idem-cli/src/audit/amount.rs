//! Reads amounts exactly, as providers, spreadsheets and databases spell them. It guesses no decimal mark.
//!
//! Its tests are in `tests/verification/amounts`.

use rust_decimal::Decimal;

/// With these limits, the sum of all lines of a file still has an exact [`Decimal`].
const WHOLE_DIGITS: usize = 12;
const DECIMALS: u32 = 8;

/// An amount with its currency in capitals, which is empty without `--currency-column`.
pub(super) struct Money {
    pub(super) amount: Decimal,
    pub(super) currency: String,
}

/// Reads a cell of an export, such as `-$1,653.75` or `1 250,50 €`. The error ends a sentence about the cell.
pub(super) fn of_export(cell: &str, has_decimal_comma: bool) -> Result<Decimal, String> {
    let is_digit = |it: char| it.is_ascii_digit();
    let (before, rest) = cell.split_at(cell.find(is_digit).ok_or("is no amount")?);
    let (number, after) = rest.split_at(rest.rfind(is_digit).map_or(0, |at| at + 1));
    if number.contains(['e', 'E']) {
        return Err(
            "is no amount; a spreadsheet may have rounded it, so use the file as it was exported".to_owned()
        );
    }
    let point = if has_decimal_comma { ',' } else { '.' };
    // After letters, as in `Rs.50`, the mark may end an abbreviation.
    if let Some(start) = before.strip_suffix(point).filter(|it| !it.ends_with(char::is_alphabetic)) {
        return of_export(&format!("{start}0{point}{rest}"), has_decimal_comma);
    }
    let is_negative = is_negative(before, after).ok_or(
        "has more than a number, one sign, and a currency, which is a symbol or a code in capitals, such as € or EUR",
    )?;
    let (whole, fraction) = number.split_once(point).unwrap_or((number, "0"));
    let Some(whole) = ungrouped(whole).filter(|_| is_digits(fraction)) else {
        return Err(if has_decimal_comma {
            "is no amount with a decimal comma, which --decimal-comma asks for".to_owned()
        } else {
            "is no amount with a decimal point; for a decimal comma, give --decimal-comma".to_owned()
        });
    };
    if fraction.trim_end_matches('0').len() > DECIMALS as usize {
        return Err(format!("has more than {DECIMALS} decimals"));
    }
    decimal(is_negative, &whole, fraction)
}

/// Reads an amount as a query prints it, such as `-16.50`. The error ends a sentence about the text.
///
/// It is rounded to the decimals that an export may have, since sqlite3 can print 0.01 as 0.010000000000000000208.
pub(super) fn of_books(text: &str) -> Result<Decimal, String> {
    let number = text.trim_prefix(['-', '+']);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if !is_digits(whole) || !is_digits(fraction) {
        return Err("is no plain amount with a decimal point, such as 1250.50 or -3".to_owned());
    }
    decimal(text.starts_with('-'), whole, fraction)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

fn decimal(is_negative: bool, whole: &str, fraction: &str) -> Result<Decimal, String> {
    let whole = whole.trim_start_matches('0');
    if whole.len() > WHOLE_DIGITS {
        return Err(format!("has more than {WHOLE_DIGITS} digits before its decimal mark"));
    }
    let amount = Decimal::from_str_exact(&format!("0{whole}.{fraction:.12}")).map_err(|_| "is no amount")?;
    Ok(if is_negative { -amount } else { amount }.round_dp(DECIMALS).normalize())
}

/// Returns the digits of `1,653`, `1'653` or India's `1,00,000`.
fn ungrouped(whole: &str) -> Option<String> {
    let Some(mark) = whole.chars().find(|it| !it.is_ascii_digit()) else { return Some(whole.to_owned()) };
    let groups: Vec<_> = whole.split(mark).collect();
    let [first, middle @ .., last] = &groups[..] else { return None };
    let is_grouped = (mark.is_whitespace() || ",.'’".contains(mark))
        && groups.iter().all(|it| is_digits(it))
        && first.len() <= 3
        && !first.starts_with('0')
        && middle.iter().all(|it| matches!(it.len(), 2 | 3))
        && last.len() == 3;
    is_grouped.then(|| groups.concat())
}

/// Takes what stands before and after a number. Returns `None` unless that is at most a sign and a currency.
fn is_negative(before: &str, after: &str) -> Option<bool> {
    let is_sign = |it: char| "+-−()".contains(it);
    let around = format!("{before} {after}");
    let mut words = around.split(|it: char| it.is_whitespace() || is_sign(it)).filter(|it| !it.is_empty());
    if !words.all(is_currency) {
        return None;
    }
    match around.matches(is_sign).collect::<String>().as_str() {
        "" | "+" => Some(false),
        "-" | "−" | "()" => Some(true),
        _ => None,
    }
}

/// Such as `EUR`, `€` or `R$`. Other words may change the amount, as in `5k`.
fn is_currency(word: &str) -> bool {
    let is_symbol = |it: char| "$¢£¤¥￥円元".contains(it) || ('\u{20a0}'..='\u{20cf}').contains(&it);
    let letters = word.strip_suffix(is_symbol);
    let is_capitals = |text: &str| text.bytes().all(|it| it.is_ascii_uppercase());
    let is_code = word.len() == 3 && is_capitals(word) || ["kr", "zł", "Kč"].contains(&word);
    letters.map_or(is_code, |it| it.len() <= 2 && is_capitals(it))
}
