//! How the audit reads amounts.

#![cfg(test)]

#[path = "../../../idem-cli/src/audit/amount.rs"]
#[expect(dead_code, reason = "only the parsers are tested here")]
mod amount;

mod tests {
    use super::amount::*;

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
