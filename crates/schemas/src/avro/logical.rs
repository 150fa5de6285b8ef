//! Logical types in the form that people read and write: `42.49`, `"2024-02-29"`, `"2024-02-29T12:00:00.250Z"`.
//!
//! Avro's JSON encoding has only the underlying type, in which a decimal is its bytes. The conversions of `apache_avro`
//! do not help, because they neither apply the scale nor read dates.

use super::model::{Body, Model, Primitive, Type};
use crate::input::{Json, Members, Refusal};
use crate::{Budget, Error};
use apache_avro::Uuid;
use apache_avro::types::Value;
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, Zero};
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::temporal::Pieces;

/// Converting a decimal takes quadratic time. No database that feeds Kafka declares more digits.
const MAX_DIGITS: i64 = 1_000;
const MAX_DECIMAL_BYTES: usize = 420;
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const DAY: Unit = Unit(86_400_000_000_000);
const MILLIS: Unit = Unit(1_000_000);
const MICROS: Unit = Unit(1_000);
const NANOS: Unit = Unit(1);
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

/// A valid logical type. The specification says to ignore all others.
#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal(Decimal),
    /// Each value has its own scale.
    BigDecimal,
    TextUuid,
    FixedUuid,
    Duration,
    /// An int or a long that counts units.
    Clock(Clock, Unit),
}

#[derive(Clone, Copy)]
pub(super) struct Decimal {
    precision: i64,
    pub scale: i64,
    /// The size of a fixed type.
    pub size: Option<usize>,
}

/// What a number of units stands for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Clock {
    Date,
    Time,
    Timestamp,
    LocalTimestamp,
}

/// The length of a unit in nanoseconds.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Unit(i128);

impl Logical {
    pub fn of(model: &Model, schema: &Type, budget: &Budget) -> Result<Option<Logical>, Error> {
        let (properties, primitive, size) = match schema {
            Type::Primitive(primitive, properties) => (properties, Some(*primitive), None),
            Type::Named(index) => match model.definitions[*index].body {
                Body::Fixed { size } => (&model.definitions[*index].properties, None, Some(size)),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        budget.spend(properties.0.len() / 4)?;
        let Some(Json::String(name)) = properties.get("logicalType") else {
            return Ok(None);
        };
        use Primitive::{Bytes, Int, Long, String};
        Ok(match (&**name, primitive, size) {
            ("decimal", Some(Bytes) | None, _) => Decimal::of(properties, size).map(Logical::Decimal),
            ("big-decimal", Some(Bytes), _) => Some(Logical::BigDecimal),
            ("uuid", Some(String), _) => Some(Logical::TextUuid),
            ("uuid", _, Some(16)) => Some(Logical::FixedUuid),
            ("duration", _, Some(12)) => Some(Logical::Duration),
            ("date", Some(Int), _) => Some(Logical::Clock(Clock::Date, DAY)),
            ("time-millis", Some(Int), _) => Some(Logical::Clock(Clock::Time, MILLIS)),
            ("time-micros", Some(Long), _) => Some(Logical::Clock(Clock::Time, MICROS)),
            (name, Some(Long), _) => timestamp(name),
            _ => None,
        })
    }

    /// The value of the underlying type.
    pub fn encode(self, value: &Json) -> Result<Value, Refusal> {
        let expected = |what: &str| Refusal::expected(what, value);
        let uuid = || uuid(value).ok_or_else(|| expected("a UUID like \"123e4567-e89b-12d3-a456-426614174000\""));
        match self {
            Logical::Decimal(decimal) => decimal.encode(value).ok_or_else(|| expected(&decimal.description())),
            Logical::BigDecimal => big_decimal(value).ok_or_else(|| expected("a decimal number")),
            Logical::TextUuid => uuid().map(|(text, _)| Value::String(text.into())),
            Logical::FixedUuid => uuid().map(|(_, uuid)| Value::Fixed(16, uuid.as_bytes().into())),
            Logical::Duration => {
                duration(value).ok_or_else(|| expected(r#"a duration like {"months":0,"days":1,"milliseconds":500}"#))
            }
            Logical::Clock(clock, unit) => clock.encode(unit, value).ok_or_else(|| expected(&clock.example(unit))),
        }
    }
}

fn timestamp(name: &str) -> Option<Logical> {
    let (clock, unit) = match name.rsplit_once('-')? {
        ("timestamp", unit) => (Clock::Timestamp, unit),
        ("local-timestamp", unit) => (Clock::LocalTimestamp, unit),
        _ => return None,
    };
    let units = [("millis", MILLIS), ("micros", MICROS), ("nanos", NANOS)];
    let (_, unit) = units.into_iter().find(|(name, _)| *name == unit)?;
    Some(Logical::Clock(clock, unit))
}

impl Decimal {
    fn of(properties: &Members, size: Option<usize>) -> Option<Decimal> {
        let integer = |value: &Json| match value {
            Json::Integer(digits) => digits.parse::<i32>().ok().map(i64::from),
            _ => None,
        };
        let precision = integer(properties.get("precision")?)?;
        let scale = properties.get("scale").map_or(Some(0), integer)?;
        let fits = |size| precision as f64 <= (8.0 * size as f64 - 1.0) * std::f64::consts::LOG10_2;
        (precision > 0 && (0..=precision).contains(&scale) && size.is_none_or(fits)).then_some(Decimal {
            precision,
            scale,
            size,
        })
    }

    /// It never rounds.
    fn encode(self, value: &Json) -> Option<Value> {
        let number = number(value)?.normalized();
        let zeros = self.scale - number.fractional_digit_count();
        let digits = number.digits() as i64 + zeros;
        if zeros < 0 || (!number.is_zero() && digits > self.precision) || digits > MAX_DIGITS {
            return None;
        }
        let (unscaled, _) = number.with_scale(self.scale).into_bigint_and_exponent();
        let mut bytes = unscaled.to_signed_bytes_be();
        let Some(size) = self.size else {
            return Some(Value::Bytes(bytes));
        };
        let sign = if unscaled < BigInt::ZERO { 0xff } else { 0 };
        let padding = size.checked_sub(bytes.len()).filter(|_| size <= MAX_DECIMAL_BYTES)?;
        bytes.splice(..0, std::iter::repeat_n(sign, padding));
        Some(Value::Fixed(size, bytes))
    }

    fn description(self) -> String {
        let (before, after) = (self.precision - self.scale, self.scale);
        format!("a decimal number with at most {before} digits before the point and {after} after it")
    }
}

/// A JSON number with all digits of its scale, as in `12.50`.
pub(super) fn decimal_text(unscaled: &[u8], scale: i64, budget: &Budget) -> Result<String, Error> {
    if unscaled.len() > MAX_DECIMAL_BYTES {
        return Err(Error::TooComplex(format!(
            "a decimal has more than {MAX_DIGITS} digits"
        )));
    }
    budget.spend(unscaled.len())?;
    let unscaled = BigInt::from_signed_bytes_be(unscaled);
    Ok(if (0..=MAX_DIGITS).contains(&scale) {
        BigDecimal::new(unscaled, scale).to_plain_string()
    } else {
        format!("{unscaled}E{}", -i128::from(scale))
    })
}

/// A number, also in quotes: that keeps its digits safe from programs that read JSON into doubles.
fn number(value: &Json) -> Option<BigDecimal> {
    let (Json::Integer(text) | Json::Float(_, text) | Json::String(text)) = value else {
        return None;
    };
    let is_part = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
    let is_plain = text.len() as i64 <= 2 * MAX_DIGITS && text.bytes().all(is_part);
    let number: BigDecimal = is_plain.then(|| text.parse().ok())??;
    i32::try_from(number.fractional_digit_count()).is_ok().then_some(number)
}

/// The bytes hold the unscaled value as Avro's bytes, and the scale as its int.
fn big_decimal(value: &Json) -> Option<Value> {
    let number = number(value).filter(|number| number.digits() as i64 <= MAX_DIGITS)?;
    let (unscaled, scale) = number.into_bigint_and_exponent();
    let unscaled = unscaled.to_signed_bytes_be();
    let varint = |number: i64| {
        let mut bytes = Vec::new();
        prost_reflect::prost::encoding::encode_varint(((number << 1) ^ (number >> 63)) as u64, &mut bytes);
        bytes
    };
    Some(Value::Bytes(
        [varint(unscaled.len() as i64), unscaled, varint(scale)].concat(),
    ))
}

/// Java reads only the form with hyphens.
fn uuid(value: &Json) -> Option<(&str, Uuid)> {
    let Json::String(text) = value else { return None };
    Some((&**text, Uuid::try_parse(text).ok().filter(|_| text.len() == 36)?))
}

fn duration(value: &Json) -> Option<Value> {
    let Json::Object(members) = value else { return None };
    let mut bytes = vec![0; 12];
    for (name, part) in &members.0 {
        let Json::Integer(digits) = part else { return None };
        let start = 4 * DURATION_PARTS.iter().position(|known| *known == &**name)?;
        bytes[start..start + 4].copy_from_slice(&digits.parse::<u32>().ok()?.to_le_bytes());
    }
    Some(Value::Fixed(12, bytes))
}

pub(super) fn duration_text(bytes: &[u8]) -> String {
    let parts = DURATION_PARTS.iter().zip(bytes.as_chunks().0);
    let parts = parts.map(|(name, part)| format!("\"{name}\":{}", u32::from_le_bytes(*part)));
    format!("{{{}}}", Vec::from_iter(parts).join(","))
}

impl Clock {
    /// `None` beyond the years 0 to 9999, or beyond a day. Such values mean "never" or the like, and stay numbers.
    pub fn text(self, unit: Unit, units: i64) -> Option<String> {
        let nanos = i128::from(units) * unit.0;
        let seconds = i64::try_from(nanos / 1_000_000_000).ok()?;
        let since_epoch = SignedDuration::new(seconds, (nanos % 1_000_000_000) as i32);
        let moment = EPOCH
            .checked_add(since_epoch)
            .ok()
            .filter(|moment| moment.year() >= 0)?;
        // As in Java and in Protobuf's JSON, fractions come in groups of three digits.
        let digits = [(1_000_000_000, 0), (1_000_000, 3), (1_000, 6)];
        let digits = digits.iter().find(|(step, _)| moment.subsec_nanosecond() % step == 0);
        let digits = digits.map_or(9, |(_, digits)| *digits);
        match self {
            Clock::Date => Some(moment.date().to_string()),
            Clock::Time => (moment.date() == EPOCH.date()).then(|| format!("{:.digits$}", moment.time())),
            Clock::Timestamp => Some(format!("{moment:.digits$}Z")),
            Clock::LocalTimestamp => Some(format!("{moment:.digits$}")),
        }
    }

    /// The number of units itself is accepted, too.
    fn encode(self, unit: Unit, value: &Json) -> Option<Value> {
        let units: i64 = match value {
            Json::Integer(digits) => digits.parse().ok()?,
            Json::String(text) => {
                let nanos = self.since_epoch(text)?.as_nanos();
                (nanos % unit.0 == 0).then(|| (nanos / unit.0).try_into().ok())??
            }
            _ => return None,
        };
        if self == Clock::Time && !(0..DAY.0 / unit.0).contains(&units.into()) {
            return None;
        }
        if self == Clock::Date || (self, unit) == (Clock::Time, MILLIS) {
            units.try_into().ok().map(Value::Int)
        } else {
            Some(Value::Long(units))
        }
    }

    /// A text with more or less than the type holds is refused, so that no time zone is guessed or dropped.
    fn since_epoch(self, text: &str) -> Option<SignedDuration> {
        let with_date = (self == Clock::Time).then(|| format!("{}T{text}", EPOCH.date()));
        let pieces = Pieces::parse(with_date.as_deref().unwrap_or(text)).ok()?;
        // The library would turn a leap second into the one before it.
        if text.contains(":60") {
            return None;
        }
        let since = |date: Date, time| date.to_datetime(time).duration_since(EPOCH);
        match (self, pieces.time(), pieces.to_numeric_offset()) {
            (Clock::Date, None, None) => Some(since(pieces.date(), Time::MIN)),
            (Clock::Time | Clock::LocalTimestamp, Some(time), None) => Some(since(pieces.date(), time)),
            (Clock::Timestamp, Some(time), Some(offset)) => {
                Some(since(pieces.date(), time) - SignedDuration::from_secs(offset.seconds().into()))
            }
            _ => None,
        }
    }

    fn example(self, unit: Unit) -> String {
        let (kind, nanos) = match self {
            Clock::Date => ("a date", 1_709_208_000_000_000_000),
            Clock::Time => ("a time", 43_200_123_456_789),
            Clock::Timestamp => ("a timestamp", 1_709_208_000_123_456_789),
            Clock::LocalTimestamp => ("a timestamp without a time zone", 1_709_208_000_123_456_789),
        };
        let text = self.text(unit, (nanos / unit.0) as i64).unwrap_or_default();
        format!("{kind} like {text:?}")
    }
}
