//! Converts between timestamps and dates of the Gregorian calendar, in UTC.

use jiff::SignedDuration;
use ottla_types::Timestamp;
use regex::Regex;
use std::sync::LazyLock;

pub use jiff::civil::DateTime;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// Dates and weekdays repeat after 400 years, which have 146,097 days.
const CYCLE_YEARS: i64 = 400;
const CYCLE_MS: i64 = 146_097 * 86_400_000;

/// Returns the year of a timestamp, and a date with all its other fields. The year is separate because `jiff` ends with
/// 9999, while Kafka's tools also print the largest timestamp, for example for a token that never expires.
pub fn year_and_date(time: Timestamp) -> (i64, DateTime) {
    let date = EPOCH.saturating_add(SignedDuration::from_millis(time.rem_euclid(CYCLE_MS)));
    (i64::from(date.year()) + time.div_euclid(CYCLE_MS) * CYCLE_YEARS, date)
}

/// Returns the timestamp of a date in UTC.
pub fn timestamp(date: DateTime) -> Timestamp {
    // The milliseconds of 12,000 years always fit.
    date.duration_since(EPOCH).as_millis() as Timestamp
}

/// Formats a time like Java's `Date`: `Sat Nov 21 18:19:37 UTC 2026`.
pub fn java_date(time: Timestamp) -> String {
    let (year, date) = year_and_date(time);
    format!("{} UTC {year}", date.strftime("%a %b %d %H:%M:%S"))
}

/// Formats a time as RFC 3339 does: `2026-11-21T18:19:37.123Z`.
pub fn rfc_3339(time: Timestamp) -> String {
    let (year, date) = year_and_date(time);
    format!("{year}-{}", date.strftime("%m-%dT%H:%M:%S.%3fZ"))
}

/// Formats a time like Kafka's log: `2026-11-21 18:19:37,123`.
pub fn log_date(time: Timestamp) -> String {
    let (year, date) = year_and_date(time);
    format!("{year}-{}", date.strftime("%m-%d %H:%M:%S,%3f"))
}

/// Reads a time like `2026-11-21T18:19:37+01:00`. Without an offset it is in UTC, and a date alone means its midnight.
pub fn parse_time(text: &str) -> Option<Timestamp> {
    let with_offset = text.parse::<jiff::Timestamp>().map(|time| time.as_millisecond());
    with_offset.or_else(|_| text.parse().map(timestamp)).ok()
}

/// Reads an ISO 8601 duration like `P1DT2H3M4.5S`, as Java's `Duration.parse` does. Returns milliseconds.
pub fn duration(text: &str) -> Option<i64> {
    // The groups are: 1 the sign, 2 days, 3 everything from the `T`, 4 hours, 5 minutes, 6 seconds, 7 their fraction.
    const PARTS: &str =
        r"^(?i)([-+]?)P(?:([-+]?\d+)D)?(T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?$";
    static COMPILED: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(PARTS).ok());
    let parts = COMPILED.as_ref()?.captures(text)?;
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
    let sum = number(2, 86_400_000)?
        .checked_add(number(4, 3_600_000)?)?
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
    fn dates_are_written_as_java_does() {
        for (now, text) in [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (1_795_285_177_123, "Sat Nov 21 18:19:37 UTC 2026"),
            (951_782_399_000, "Mon Feb 28 23:59:59 UTC 2000"),
            (951_782_400_000, "Tue Feb 29 00:00:00 UTC 2000"),
            (4_107_542_400_000, "Mon Mar 01 00:00:00 UTC 2100"),
            (i64::MAX, "Sun Aug 17 07:12:55 UTC 292278994"),
            (i64::MIN, "Sun May 16 16:47:04 UTC -292275055"),
            (-1, "Wed Dec 31 23:59:59 UTC 1969"),
        ] {
            assert_eq!(java_date(now), text);
        }
        assert_eq!(log_date(0), "1970-01-01 00:00:00,000");
        assert_eq!(log_date(1_795_285_177_123), "2026-11-21 18:19:37,123");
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
