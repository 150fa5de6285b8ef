//! Converts between timestamps and dates of the Gregorian calendar, in UTC.

use crate::types::Timestamp;
use regex::Regex;
use std::sync::LazyLock;

/// Milliseconds in a day. Timestamps ignore leap seconds, so all days are equally long.
const DAY_MS: i64 = 86_400_000;

/// A day of the calendar. Months and days are counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date {
    pub year: i64,
    pub month: i64,
    pub day: i64,
}

impl Date {
    /// The date of a day counted from 1970. Years are counted from March here, so that the leap day comes last.
    /// An era is 400 years or 146,097 days, after which the calendar repeats. 719,468 is the number of days from March
    /// 1 of the year 0 to January 1, 1970.
    pub(crate) fn of_day(days: i64) -> Date {
        let shifted = days + 719_468;
        let (era, day_of_era) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
        // Take out the leap days: one every 4 years, none every 100, and one again every 400.
        let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        // From March on, every five months have 153 days.
        let from_march = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * from_march + 2) / 5 + 1;
        let month = if from_march < 10 {
            from_march + 3
        } else {
            from_march - 9
        };
        Date {
            year: era * 400 + year_of_era + i64::from(month <= 2),
            month,
            day,
        }
    }

    /// The inverse of `of_day`. Days beyond the end of the month continue in the next one.
    pub fn days_since_1970(self) -> i64 {
        let (year, from_march) = if self.month > 2 {
            (self.year, self.month - 3)
        } else {
            (self.year - 1, self.month + 9)
        };
        let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
        year * 365 + leap_days + (from_march * 153 + 2) / 5 + self.day - 1 - 719_468
    }

    /// Whether the calendar has this day. For example, February 29 exists only in leap years.
    pub fn exists(self) -> bool {
        Date::of_day(self.days_since_1970()) == self
    }
}

/// A timestamp as a date and a time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DateTime {
    pub date: Date,
    pub hour: i64,
    pub minute: i64,
    pub second: i64,
    pub millisecond: i64,
}

impl DateTime {
    /// Splits a timestamp, which may be before 1970.
    pub fn of(time: Timestamp) -> DateTime {
        let rest = time.rem_euclid(DAY_MS);
        DateTime {
            date: Date::of_day(time.div_euclid(DAY_MS)),
            hour: rest / 3_600_000,
            minute: rest / 60_000 % 60,
            second: rest / 1000 % 60,
            millisecond: rest % 1000,
        }
    }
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
    fn days_and_dates_convert_in_both_directions() {
        for days in -720_000..200_000 {
            assert_eq!(Date::of_day(days).days_since_1970(), days);
        }
        for (year, exists) in [(2023, false), (2024, true), (2000, true), (2100, false)] {
            assert_eq!(
                Date {
                    year,
                    month: 2,
                    day: 29
                }
                .exists(),
                exists,
                "{year}"
            );
        }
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
