//! Formats dates like Java's `SimpleDateFormat`, in UTC.
//!
//! The supported letters are `y M d H h m s S a z`. Months are only shown as numbers.

use ottla_text::calendar;
use ottla_types::Timestamp;
use std::fmt::Write;

/// Date format of log messages in Kafka's tools.
pub const LOG: &str = "yyyy-MM-dd HH:mm:ss,SSS";

/// Formats a time. Returns `None` if the pattern contains a letter that is not supported.
pub fn format(time: Timestamp, pattern: &str) -> Option<String> {
    let (year, time) = calendar::year_and_date(time);
    let mut out = String::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        // Text in single quotes is literal, and two single quotes stand for one.
        if letter == '\'' {
            let quoted: String = letters.by_ref().take_while(|letter| *letter != '\'').collect();
            out.push_str(if quoted.is_empty() { "'" } else { &quoted });
            continue;
        }
        if !letter.is_ascii_alphabetic() {
            out.push(letter);
            continue;
        }
        // A repeated letter sets the minimum number of digits.
        let mut width = 1;
        while letters.next_if_eq(&letter).is_some() {
            width += 1;
        }
        let value = match letter {
            'y' if width == 2 => year % 100,
            'y' => year,
            'M' if width < 3 => time.month().into(),
            'd' => time.day().into(),
            'H' => time.hour().into(),
            'h' => (i64::from(time.hour()) + 11) % 12 + 1,
            'm' => time.minute().into(),
            's' => time.second().into(),
            'S' => time.millisecond().into(),
            'a' => {
                out.push_str(if time.hour() < 12 { "AM" } else { "PM" });
                continue;
            }
            'z' => {
                out.push_str("UTC");
                continue;
            }
            _ => return None,
        };
        // Writing to a string never fails.
        let _ = write!(out, "{value:0width$}");
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_patterns_work_as_in_java() {
        let time = 1_795_285_177_123;
        for (pattern, text) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", "2026-11-21 18:19:37:123"),
            ("yy/M/d h:mm a 'at' ''z", "26/11/21 6:19 PM at 'UTC"),
            ("HHmmss", "181937"),
        ] {
            assert_eq!(format(time, pattern).as_deref(), Some(text));
        }
        assert_eq!(format(time, "Q"), None);
    }
}
