//! Dates in the formats of Java and Kafka, for the comment in properties files and for log lines.

use ottla_base::calendar::{Date, DateTime};
use ottla_base::types::Timestamp;

/// The list begins with Thursday, the weekday of 1 January 1970.
const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

/// Formats a time like Java's `Date`, always in UTC: `Sat Nov 21 18:19:37 UTC 2026`.
pub fn java_date(now: Timestamp) -> String {
    let DateTime {
        date,
        hour,
        minute,
        second,
        ..
    } = DateTime::of(now);
    let (Date { year, month, day }, days) = (date, date.days_since_1970());
    let name =
        |names: &[&'static str], index: i64| usize::try_from(index).ok().and_then(|index| names.get(index).copied());
    format!(
        "{} {} {day:02} {hour:02}:{minute:02}:{second:02} UTC {year}",
        name(&DAYS, days.rem_euclid(7)).unwrap_or_default(),
        name(&MONTHS, month - 1).unwrap_or_default(),
    )
}

/// Formats a time like Kafka's log, always in UTC: `2026-11-21 18:19:37,123`.
pub fn log_date(now: Timestamp) -> String {
    let DateTime {
        date,
        hour,
        minute,
        second,
        millisecond,
    } = DateTime::of(now);
    let Date { year, month, day } = date;
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02},{millisecond:03}")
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
            (-1, "Wed Dec 31 23:59:59 UTC 1969"),
        ] {
            assert_eq!(java_date(now), text);
        }
        assert_eq!(log_date(1_795_285_177_123), "2026-11-21 18:19:37,123");
    }
}
