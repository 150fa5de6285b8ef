//! Reads dates and durations from the command line.

use ottla_text::calendar;
use ottla_text::calendar::DateTime;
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
    let within = |group: usize, min: i64, max: i64| number(group).filter(|number| (min..=max).contains(number));
    let field = |group: usize| i8::try_from(number(group)?).ok();
    let year = i16::try_from(within(1, 1, 9999)?).ok()?;
    let date = DateTime::new(year, field(2)?, field(3)?, field(4)?, field(5)?, field(6)?, 0).ok()?;
    let ahead = within(9, 0, 23)? * HOUR + within(10, 0, 59)? * 60_000;
    let ahead = if parts.get(8).is_some_and(|sign| sign.as_str() == "-") {
        -ahead
    } else {
        ahead
    };
    // Subtract the offset of the time zone to get UTC.
    Some(calendar::timestamp(date) + within(7, 0, 999)? - ahead)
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
}
