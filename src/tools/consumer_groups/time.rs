//! Reads dates and durations from the command line.

use ottla_base::calendar::Date;
use regex::Regex;

/// One hour in milliseconds.
const HOUR: i64 = 60 * 60 * 1000;

/// Reads a date like `2024-01-31T12:30:00.000`. Without a time zone it is in UTC. Returns milliseconds since 1970, or
/// Java's error.
pub fn date(text: &str) -> Result<i64, String> {
    let Some((_, time)) = text.split_once('T') else {
        return Err("Error parsing timestamp. It does not contain a 'T' according to ISO8601 format".to_owned());
    };
    let zone = if time.contains(['+', '-', 'Z']) { "" } else { "Z" };
    let text = format!("{text}{zone}");
    read_date(&text).ok_or_else(|| format!("Unparseable date: \"{text}\""))
}

fn read_date(text: &str) -> Option<i64> {
    // Groups 1 to 7 are year to milliseconds. Groups 8 to 10 are the sign, hours and minutes of the time zone.
    let parts = r"^(\d+)-(\d+)-(\d+)T(\d+):(\d+):(\d+)\.(\d+)(?:Z|([+-])(\d\d)(?::?(\d\d))?)$";
    let parts = Regex::new(parts).ok()?.captures(text)?;
    let number = |group: usize| {
        parts
            .get(group)
            .map_or(Some(0), |digits| digits.as_str().parse::<i64>().ok())
    };
    let within = |group: usize, least: i64, most: i64| number(group).filter(|number| (least..=most).contains(number));
    let date = Date {
        year: within(1, 1, 9999)?,
        month: within(2, 1, 12)?,
        day: within(3, 1, 31)?,
    };
    let time = within(4, 0, 23)? * HOUR + within(5, 0, 59)? * 60_000 + within(6, 0, 59)? * 1000 + within(7, 0, 999)?;
    let ahead = within(9, 0, 23)? * HOUR + within(10, 0, 59)? * 60_000;
    let ahead = if parts.get(8).is_some_and(|sign| sign.as_str() == "-") {
        -ahead
    } else {
        ahead
    };
    // Subtract the offset of the time zone to get UTC.
    date.exists().then(|| date.days_since_1970() * 24 * HOUR + time - ahead)
}

/// Reads an ISO 8601 duration like `P1DT2H3M4.5S`, as Java's `Duration.parse` does. Returns milliseconds.
pub fn duration(text: &str) -> Option<i64> {
    // The groups are: 1 the sign, 2 days, 3 everything from the `T`, 4 hours, 5 minutes, 6 seconds, 7 their fraction.
    let parts = r"^(?i)([-+]?)P(?:([-+]?\d+)D)?(T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?$";
    let parts = Regex::new(parts).ok()?.captures(text)?;
    let has = |group: usize| parts.get(group).is_some();
    // There must be at least one number, and another one after a `T`.
    if !(has(2) || has(3)) || has(3) && !(has(4) || has(5) || has(6)) {
        return None;
    }
    let number = |group: usize, unit: i64| match parts.get(group) {
        None => Some(0),
        Some(digits) => digits.as_str().parse::<i64>().ok()?.checked_mul(unit),
    };
    let fraction = parts.get(7).map_or("", |digits| digits.as_str());
    // Pad or cut the fraction to three digits, which are the milliseconds. It has the sign of the seconds.
    let fraction: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let negative = parts.get(6).is_some_and(|seconds| seconds.as_str().starts_with('-'));
    let sum = number(2, 24 * HOUR)?
        .checked_add(number(4, HOUR)?)?
        .checked_add(number(5, 60_000)?)?
        .checked_add(number(6, 1000)?)?
        .checked_add(if negative { -fraction } else { fraction })?;
    let minus = parts.get(1).is_some_and(|sign| sign.as_str() == "-");
    if minus { sum.checked_neg() } else { Some(sum) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_parsed_with_their_time_zone() {
        for (text, expected) in [
            ("1970-01-01T00:00:00.000", Ok(0)),
            ("2024-02-29T12:30:15.250", Ok(1_709_209_815_250)),
            ("2024-02-29T12:30:15.250+01:00", Ok(1_709_206_215_250)),
            ("2024-02-29T12:30:15.250-05", Ok(1_709_227_815_250)),
            (
                "2023-02-29T12:30:15.250",
                Err("Unparseable date: \"2023-02-29T12:30:15.250Z\""),
            ),
            ("2024-02-29T12:30", Err("Unparseable date: \"2024-02-29T12:30Z\"")),
        ] {
            assert_eq!(date(text), expected.map_err(str::to_owned), "{text}");
        }
        assert!(date("2024-02-29").is_err());
    }

    #[test]
    fn durations_are_read_as_java_reads_them() {
        for (text, expected) in [
            ("P1D", Some(86_400_000)),
            ("PT1H30M", Some(5_400_000)),
            ("p1dt2.5s", Some(86_402_500)),
            ("-PT1S", Some(-1000)),
            ("PT-0.5S", Some(-500)),
            ("P", None),
            ("PT", None),
            ("1D", None),
        ] {
            assert_eq!(duration(text), expected, "{text}");
        }
    }
}
