//! `compat/tests/test_logical_types.py` compares these forms with the libraries of Java and Python.

use super::*;

const AMOUNT: &str = "{'type':'bytes','logicalType':'decimal','precision':10,'scale':2}";
const FIXED_AMOUNT: &str = "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':6,'scale':2}";

fn logical(base: &str, name: &str) -> String {
    format!("{{'type':'{base}','logicalType':'{name}'}}")
}

fn encode(field: &str, value: &str) -> Result<Vec<u8>, Error> {
    schema(&holder("R", field)).encode(&json(&format!("{{'a':{value}}}")), None, &Budget::default())
}

#[test]
fn a_value_is_shown_in_one_form_however_it_was_typed() {
    let (millis, day) = (logical("long", "timestamp-millis"), logical("int", "date"));
    for (field, typed, shown) in [
        (AMOUNT, "42.49", "42.49"),
        (AMOUNT, "'12.5'", "12.50"),
        (AMOUNT, "-1e7", "-10000000.00"),
        (AMOUNT, "0.000", "0.00"),
        (FIXED_AMOUNT, "-0.01", "-0.01"),
        (&format!("['null',{AMOUNT}]"), "1.280", "{'bytes':1.28}"),
        (&logical("bytes", "big-decimal"), "1e30", "1E30"),
        (&day, "'9999-12-31'", "'9999-12-31'"),
        (&day, "-1", "'1969-12-31'"),
        (&day, "2147483647", "2147483647"),
        (&logical("int", "time-millis"), "'08:30'", "'08:30:00'"),
        (&millis, "'2024-02-29 13:00:00.25+01:00'", "'2024-02-29T12:00:00.250Z'"),
        (&millis, "-1", "'1969-12-31T23:59:59.999Z'"),
        (&millis, "'9999-12-31T23:59:59.999Z'", "'9999-12-31T23:59:59.999Z'"),
        (&millis, "-9223372036854775808", "-9223372036854775808"),
        // The specification says to ignore logical types that are unknown or invalid.
        (&logical("long", "date"), "1", "1"),
        (&logical("bytes", "decimal"), "'12'", "'12'"),
    ] {
        let decoded = schema(&holder("R", field)).decode(&encode(field, typed).unwrap());
        assert_eq!(decoded, Ok(json(&format!("{{'a':{shown}}}"))), "{typed}");
    }
}

#[test]
fn a_default_is_written_as_the_underlying_type() {
    let schema = schema(&holder("R", &format!("{AMOUNT},'default':'12'")));
    assert_eq!(schema.encode("{}", None, &Budget::default()), Ok(b"\x0412".to_vec()));
}

#[test]
fn a_value_that_does_not_fit_is_refused_instead_of_rounded_or_guessed() {
    let amounts = [
        "1.001",
        "100000000",
        "'1_0'",
        "'\\u0010\\u0099'",
        "1e999999999",
        "1e-999999999",
        "''",
    ];
    let timestamps = [
        "'2024-02-29T12:00:00'",
        "'2024-02-29'",
        "'2024-02-29T12:00:00.0001Z'",
        "1.5",
    ];
    for (field, values) in [
        (AMOUNT.to_owned(), &amounts[..]),
        (FIXED_AMOUNT.to_owned(), &["10000"]),
        (
            logical("int", "date"),
            &["'2023-02-29'", "'2024-02-29T12:00'", "2147483648"],
        ),
        (
            logical("int", "time-millis"),
            &["'24:00'", "'23:59:60'", "'12:00Z'", "-1", "86400000"],
        ),
        (logical("long", "timestamp-millis"), &timestamps),
        (logical("long", "timestamp-nanos"), &["'2300-01-01T00:00Z'"]),
        (logical("long", "local-timestamp-micros"), &["'2024-02-29T12:00:00Z'"]),
        (
            logical("string", "uuid"),
            &["'not-a-uuid'", "'123e4567e89b12d3a456426614174000'"],
        ),
    ] {
        for value in values {
            let error = encode(&field, value).expect_err(value).to_string();
            assert!(error.starts_with("a: expected a "), "{error}");
        }
    }
}

#[test]
fn a_huge_decimal_is_not_converted() {
    assert_eq!(schema(AMOUNT).decode(&[0x10, 0x99]), Ok("42.49".into()));
    assert!(matches!(
        schema(AMOUNT).decode(&[1; 100_000]),
        Err(Error::TooComplex(_))
    ));
}
