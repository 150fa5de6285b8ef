//! The range that `rpk topic consume` reads: `start`, `end`, `47`, `+2`, `-3`, `10:20`, `:end`, `@1700000000000`,
//! `@-1h:end`.

use std::time::Duration;

/// Where a range starts or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetBound {
    Start,
    /// The end of the partition at the time when the command starts.
    End,
    At(i64),
    /// This many offsets after the start of the partition: `+2`.
    AfterStart(i64),
    /// This many offsets before the end of the partition: `-3`.
    BeforeEnd(i64),
    /// The first record with this timestamp or a later one.
    Time(i64),
}

/// The range to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from: OffsetBound,
    /// The first offset that is not read. If this is `None`, reading never ends.
    pub until: Option<OffsetBound>,
}

/// The first offset and the end offset of a partition.
pub type Bounds = (i64, i64);

/// Parses the value of `--offset`: `FROM` or `FROM:UNTIL`, with an `@` in front if they are times. `now` is in
/// milliseconds since 1970.
pub fn parse(text: &str, now: i64) -> Result<Span, String> {
    let span = match text.strip_prefix('@') {
        Some(times) => span_of_times(times, now),
        None => span_of_offsets(text),
    };
    span.ok_or_else(|| format!("unable to parse offset \"{text}\""))
}

/// Parses a range without `@`. Only its start may be relative: the end is a plain offset, `end`, or missing.
fn span_of_offsets(text: &str) -> Option<Span> {
    let offset = |text: &str| {
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            text.parse().ok()
        } else {
            None
        }
    };
    let from = |text: &str| match text {
        "" | "start" => Some(OffsetBound::Start),
        "end" => Some(OffsetBound::End),
        _ => match (text.strip_prefix('+'), text.strip_prefix('-')) {
            (Some(after), _) => offset(after).map(OffsetBound::AfterStart),
            (_, Some(before)) => offset(before).map(OffsetBound::BeforeEnd),
            _ => offset(text).map(OffsetBound::At),
        },
    };
    let until = |text: &str| match text {
        "" => Some(None),
        "end" => Some(Some(OffsetBound::End)),
        _ => offset(text).map(|offset| Some(OffsetBound::At(offset))),
    };
    let (first, last) = text.split_once(':').unwrap_or((text, ""));
    Some(Span {
        from: from(first)?,
        until: until(last)?,
    })
}

/// Parses a range of times. A duration in the second place counts from the first time, so `-2h:1h` is the hour that
/// began two hours ago.
fn span_of_times(text: &str, now: i64) -> Option<Span> {
    let (first, last) = text.split_once(':').unwrap_or((text, ""));
    if first.is_empty() && last.is_empty() {
        return None;
    }
    let from = if first.is_empty() {
        None
    } else {
        Some(time(first, now, now)?)
    };
    let until = match last {
        "" => None,
        "end" => Some(OffsetBound::End),
        _ => Some(OffsetBound::Time(time(last, now, from.unwrap_or(now))?)),
    };
    Some(Span {
        from: from.map_or(OffsetBound::Start, OffsetBound::Time),
        until,
    })
}

/// Parses a time. 13 digits are milliseconds since 1970, 9 or 10 digits are seconds. A duration is added to `begin`;
/// with a `-` before it, it is subtracted from now.
fn time(text: &str, now: i64, begin: i64) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        let number: i64 = text.parse().ok()?;
        return match text.len() {
            13 => Some(number),
            9 | 10 => Some(number * 1000),
            _ => None,
        };
    }
    match text.strip_prefix('-') {
        Some(ago) => now.checked_sub(milliseconds(ago)?),
        None => begin.checked_add(milliseconds(text)?),
    }
}

/// Parses a duration like `1m3ms`.
fn milliseconds(text: &str) -> Option<i64> {
    if text.is_empty() {
        return None;
    }
    let mut rest = text;
    let mut sum = Duration::ZERO;
    while !rest.is_empty() {
        let (number, unit) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit())?);
        let end = unit.find(|letter: char| letter.is_ascii_digit()).unwrap_or(unit.len());
        let (unit, others) = unit.split_at(end);
        let unit = match unit {
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" | "hr" => 3_600_000,
            _ => return None,
        };
        let part = number.parse::<u64>().ok()?.checked_mul(unit)?;
        sum = sum.checked_add(Duration::from_millis(part))?;
        rest = others;
    }
    i64::try_from(sum.as_millis()).ok()
}

impl OffsetBound {
    /// Converts the bound to an offset that exists in the partition. `of_time` is the offset found for `Time`, if there
    /// is one.
    pub fn offset(self, (start, end): Bounds, of_time: Option<i64>) -> i64 {
        let offset = match self {
            OffsetBound::Start => start,
            OffsetBound::End => end,
            OffsetBound::At(offset) => offset,
            OffsetBound::AfterStart(count) => start.saturating_add(count),
            OffsetBound::BeforeEnd(count) => end.saturating_sub(count),
            OffsetBound::Time(_) => of_time.unwrap_or(end),
        };
        offset.clamp(start, end.max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_to_consume_can_be_given_as_offsets_or_times() {
        const NOW: i64 = 1_700_000_000_000;
        const HOUR: i64 = 3_600_000;
        for (text, from, until) in [
            ("start", OffsetBound::Start, None),
            ("end", OffsetBound::End, None),
            (":end", OffsetBound::Start, Some(OffsetBound::End)),
            ("47", OffsetBound::At(47), None),
            ("47:", OffsetBound::At(47), None),
            (":5", OffsetBound::Start, Some(OffsetBound::At(5))),
            ("3:5", OffsetBound::At(3), Some(OffsetBound::At(5))),
            ("+2", OffsetBound::AfterStart(2), None),
            ("-3", OffsetBound::BeforeEnd(3), None),
            ("@1600000000000", OffsetBound::Time(1_600_000_000_000), None),
            (
                "@1600000000:1h",
                OffsetBound::Time(1_600_000_000_000),
                Some(OffsetBound::Time(1_600_000_000_000 + HOUR)),
            ),
            (
                "@-48h:-24h",
                OffsetBound::Time(NOW - 48 * HOUR),
                Some(OffsetBound::Time(NOW - 24 * HOUR)),
            ),
            ("@-1m3ms:end", OffsetBound::Time(NOW - 60_003), Some(OffsetBound::End)),
            ("@:-1hr", OffsetBound::Start, Some(OffsetBound::Time(NOW - HOUR))),
        ] {
            assert_eq!(parse(text, NOW), Ok(Span { from, until }), "{text}");
        }
        for wrong in [
            "x",
            "+",
            "--1",
            "1:x",
            "@",
            "@-",
            "@1x",
            "@12",
            "@-9999999999999999999h",
            "+-1",
        ] {
            assert!(parse(wrong, NOW).is_err(), "{wrong}");
        }
    }

    #[test]
    fn offsets_are_limited_to_the_range_of_the_log() {
        for (place, offset) in [
            (OffsetBound::Start, 10),
            (OffsetBound::End, 20),
            (OffsetBound::At(15), 15),
            (OffsetBound::At(5), 10),
            (OffsetBound::At(99), 20),
            (OffsetBound::AfterStart(2), 12),
            (OffsetBound::BeforeEnd(3), 17),
            (OffsetBound::BeforeEnd(30), 10),
            (OffsetBound::Time(1), 20),
        ] {
            assert_eq!(place.offset((10, 20), None), offset, "{place:?}");
        }
    }
}
