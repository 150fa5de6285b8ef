//! Compares a field of a JSON text with a value. It builds no tree, which could be far larger than the text.

use crate::case::Case;
use crate::path::{self, Step};
use compact_str::CompactString;
use jiff::Timestamp;
use serde::Deserializer;
use serde::de::{Deserialize, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// At the end of a path, the value may be this deep within arrays and wrappers. Each level reads it once more.
const MAX_LEVELS_AT_END: u8 = 4;

/// A condition like `customer.id=42`.
pub struct Field {
    path: Vec<Step>,
    text: String,
    /// A value in quotes equals only strings.
    is_quoted: bool,
    number: Option<Number>,
    instant: Option<Timestamp>,
    case: Case,
}

/// A number in a form that is equal for `1.50` and `15e-1`. A double would confuse long decimals.
#[derive(PartialEq)]
struct Number {
    is_negative: bool,
    /// Without zeros at either end.
    digits: CompactString,
    exponent: i64,
}

/// A place in a JSON text, with the steps that are still to be taken from there.
#[derive(Clone, Copy)]
struct Walk<'a> {
    field: &'a Field,
    rest: &'a [Step],
    skips_wrappers: bool,
    levels_at_end: u8,
}

impl Field {
    pub fn parse(condition: &str, case: Case) -> Result<Field, &'static str> {
        let (path, text, is_quoted) = path::parse(condition)?;
        Ok(Field {
            path,
            is_quoted,
            number: Number::parse(&text).filter(|_| !is_quoted),
            instant: text.parse().ok(),
            text,
            case,
        })
    }

    /// With `skips_wrappers`, the path may leave out an object with a single field, in which Avro wraps a union's
    /// value.
    pub fn is_in(&self, json: &[u8], skips_wrappers: bool) -> bool {
        // Most records need no parsing, unless the value has several spellings.
        let has_one_spelling = self.number.is_none() && self.instant.is_none() && self.case == Case::Exact;
        let is_spelled_out = has_one_spelling && memchr::memchr(b'\\', json).is_none();
        if is_spelled_out && memchr::memmem::find(json, self.text.as_bytes()).is_none() {
            return false;
        }
        let walk = Walk {
            field: self,
            rest: &self.path,
            skips_wrappers,
            levels_at_end: 0,
        };
        let found = walk.deserialize(&mut serde_json::Deserializer::from_slice(json));
        found.unwrap_or(false)
    }

    /// Whether the text is the wanted instant, which may also be given in one of the units of Avro's timestamps.
    fn is_at(&self, text: &str) -> bool {
        let is_equal = |found: Timestamp| {
            let units = [1_000_000, 1_000, 1].map(|unit| Some(i128::from(self.text.parse::<i64>().ok()?) * unit));
            Some(found) == self.instant || units.contains(&Some(found.as_nanosecond()))
        };
        (self.instant.is_some() || self.number.is_some()) && text.parse().is_ok_and(is_equal)
    }

    /// `json` is neither an object nor an array.
    fn equals(&self, json: &str) -> bool {
        if json.starts_with('"') {
            let is_equal =
                |text: CompactString| self.case.equals(text.as_bytes(), self.text.as_bytes()) || self.is_at(&text);
            serde_json::from_str(json).is_ok_and(is_equal)
        } else if self.number.is_some() {
            Number::parse(json) == self.number
        } else {
            !self.is_quoted && self.case.equals(json.as_bytes(), self.text.as_bytes())
        }
    }
}

impl Number {
    fn parse(text: &str) -> Option<Number> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = CompactString::from_iter([whole, fraction]);
        if all.is_empty() || !all.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + zeros as i64 - fraction.len() as i64;
        let digits = all.trim_matches('0');
        Some(Number {
            is_negative: mantissa.starts_with('-') && !digits.is_empty(),
            digits: digits.into(),
            exponent: if digits.is_empty() { 0 } else { exponent },
        })
    }
}

impl<'a> Walk<'a> {
    /// The walk from the member with this name, if the path leads there. A name with dots takes several steps.
    fn enter(self, mut name: &str) -> Option<Walk<'a>> {
        for (index, step) in self.rest.iter().enumerate() {
            let Step::Name(part) = step else { break };
            let is_part = |text: &str| self.field.case.equals(text.as_bytes(), part.as_bytes());
            if is_part(name) {
                let rest = &self.rest[index + 1..];
                return Some(Walk { rest, ..self });
            }
            name = name.split_once('.').filter(|(first, _)| is_part(first))?.1;
        }
        None
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(mut self, parser: D) -> Result<bool, D::Error> {
        if !self.rest.is_empty() {
            return parser.deserialize_any(self);
        }
        // Only the raw text has all digits of a number.
        let json = <&RawValue>::deserialize(parser)?;
        if !json.get().starts_with(['{', '[']) {
            return Ok(self.field.equals(json.get()));
        }
        self.levels_at_end += 1;
        Ok(self.levels_at_end <= MAX_LEVELS_AT_END && json.deserialize_any(self).unwrap_or(false))
    }
}

/// A value that is neither an object nor an array ends the walk before the end of the path.
macro_rules! dead_ends {
    ($($method:ident($($value:ty)?))*) => {
        $(fn $method<E>(self $(, _: $value)?) -> Result<bool, E> {
            Ok(false)
        })*
    };
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    dead_ends!(visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str) visit_unit());

    /// Without an index, any item may match.
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let (only, rest) = match self.rest {
            [Step::Index(index), rest @ ..] => (Some(*index), rest),
            [Step::Name(digits), rest @ ..] if digits.parse::<usize>().is_ok() => (digits.parse().ok(), rest),
            [Step::AnyItem, rest @ ..] => (None, rest),
            rest => (None, rest),
        };
        let (mut index, mut is_found) = (0, false);
        while let Some(matches) = items.next_element_seed(Walk { rest, ..self })? {
            is_found |= matches && only.is_none_or(|only| only == index);
            index += 1;
        }
        Ok(is_found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<bool, A::Error> {
        let (mut count, mut is_found, mut is_in_first) = (0, false, false);
        while let Some(name) = fields.next_key::<CompactString>()? {
            count += 1;
            if let Some(inner) = self.enter(&name) {
                is_found |= fields.next_value_seed(inner)?;
            } else if self.skips_wrappers && count == 1 {
                is_in_first = fields.next_value_seed(self)?;
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(is_found || (is_in_first && count == 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = r#"{"a":{"id":9007199254740993,"x":1.50,"big":12345678901234567890.12},"u":{"int":7},
        "items":[{"n":"t\u00e9"},{"n":null}],"d.e":true,"tags":{"array":["x=1","7"]},"at":"2024-02-29T12:00:00.250Z"}"#;

    #[test]
    fn a_path_leads_through_objects_arrays_and_unions() {
        let found = "a.id=9007199254740993 $.a.x=1.5 .a.x=15e-1 a.big=12345678901234567890.120 items.n=té items.n=null \
                     items[0].n=té $.items[*].n=null $['items'][1][\"n\"]=null u=7 u.int=7 d.e=true $['d.e']=true \
                     at=1709208000250 tags.1=7 tags=7 tags[0]='x=1' tags[1]=\"7\" at=2024-02-29T13:00:00.25+01:00";
        let missing = "a.id=9007199254740992 id=9007199254740993 a.big=12345678901234567890.13 a.x=-1.5 a.x=15 \
                       items.n=t items[1].n=té items[2].n=null a[0].x=1.5 u='7' items.n='null' items.n=TÉ A.x=1.5";
        for (conditions, expected) in [(found, true), (missing, false)] {
            for condition in conditions.split(' ') {
                let field = Field::parse(condition, Case::Exact).unwrap();
                assert_eq!(field.is_in(JSON.as_bytes(), true), expected, "{condition}");
                assert!(!field.is_in(&[b'['; 100_000], true));
            }
        }
    }

    #[test]
    fn names_and_values_may_have_any_case() {
        let field = Field::parse("Items.N=TÉ", Case::Any).unwrap();
        assert!(field.is_in(JSON.as_bytes(), false));
    }
}
