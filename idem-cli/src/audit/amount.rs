//! Reads amounts exactly, as providers, spreadsheets and databases spell them. It guesses no decimal mark.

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
    let number = text.strip_prefix(['-', '+']).unwrap_or(text);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_has_its_exact_value() {
        for (cell, has_decimal_comma, expected) in [
            ("1,653.75", false, "1653.75"),
            ("-$0.95", false, "-0.95"),
            ("US$ (1,653)", false, "-1653"),
            ("5.00-", false, "-5"),
            ("\u{2212}5 EUR", false, "-5"),
            ("1,00,000.00", false, "100000"),
            ("1'250.50", false, "1250.5"),
            ("+007", false, "7"),
            (".50", false, "0.5"),
            ("-$.50", false, "-0.5"),
            ("-0.00", false, "0"),
            ("999999999999.99999999", false, "999999999999.99999999"),
            ("2600,00 kr", true, "2600"),
            ("1.000,50", true, "1000.5"),
            ("1\u{202f}250,50\u{a0}€", true, "1250.5"),
        ] {
            assert_eq!(of_export(cell, has_decimal_comma).map(|it| it.to_string()).as_deref(), Ok(expected));
        }
        assert_eq!(of_books("-5.2500000000000000").unwrap().to_string(), "-5.25");
        assert_eq!(of_books("19.989999999999998437").unwrap().to_string(), "19.99");
    }

    #[test]
    fn what_fits_no_spelling_is_refused_with_the_cause() {
        for (cells, has_decimal_comma, cause) in [
            (&["8.81E+15", "1e3"][..], false, "a spreadsheet"),
            (
                &["2600,00", "0,500", "1.000,50", "1,2345", "5 6", "2026-12-01", "1,000 000"],
                false,
                "give --decimal-comma",
            ),
            (&["5.00", "1,653.75", "1,000,000"], true, "--decimal-comma asks"),
            (&["5k", "1.2 Mio", "Rs.50", "5.", "--5", "(5", "5.00 CR", "5 %"], false, "more than a number"),
            (&["12.50 eur"], false, "in capitals"),
            (&["n/a", "-"], false, "is no amount"),
            (&["1000000000000"], false, "more than 12 digits"),
            (&["0.000000001"], false, "more than 8 decimals"),
        ] {
            for cell in cells {
                let read = of_export(cell, has_decimal_comma);
                assert!(read.as_ref().is_err_and(|why| why.contains(cause)), "{cell}: {read:?}");
            }
        }
        for text in ["5,00", "1,000.00", "$5.00", "1.0e+15", "--5", ""] {
            assert!(of_books(text).is_err(), "{text}");
        }
    }

    #[cfg(feature = "__test")]
    #[test]
    fn fuzz_amounts() {
        idem_test_helpers::fuzz::run(
            "amounts",
            &[b"1653", b"-$1,653.75", b"2600,00", b"1 250.50 EUR"],
            |bytes| {
                let cell = String::from_utf8_lossy(bytes);
                let amounts = [of_export(&cell, false), of_export(&cell, true)];
                let digits = |text: &str| {
                    text.replace(|it: char| !it.is_ascii_digit(), "").trim_matches('0').to_owned()
                };
                assert!(amounts.iter().flatten().all(|it| digits(&it.to_string()) == digits(&cell)));
                of_books(&cell).is_ok() || amounts.iter().any(Result::is_ok)
            },
        );
    }
}
