//! Compares a field of a JSON text with a value. It builds no tree, which could be far larger than the text.

use compact_str::CompactString;
use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// A path like `customer.id`, and the text of its value. In an array, any item may match.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    pub path: &'a str,
    pub value: &'a str,
    /// Whether the path may leave out an object with a single field, in which Avro wraps the value of a union.
    pub skips_wrappers: bool,
}

impl Field<'_> {
    pub fn is_in(self, json: &[u8]) -> bool {
        // Most records need no parsing. Only numbers and escapes have several spellings.
        let is_spelled_out = self.value.parse::<f64>().is_err() && memchr::memchr(b'\\', json).is_none();
        if is_spelled_out && memchr::memmem::find(json, self.value.as_bytes()).is_none() {
            return false;
        }
        self.deserialize(&mut serde_json::Deserializer::from_slice(json))
            .unwrap_or(false)
    }

    fn equals<T: std::str::FromStr + PartialEq>(self, found: T) -> bool {
        self.path.is_empty() && self.value.parse().ok() == Some(found)
    }
}

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E>(self, found: bool) -> Result<bool, E> {
        Ok(self.equals(found))
    }

    fn visit_i64<E>(self, found: i64) -> Result<bool, E> {
        Ok(self.equals(found))
    }

    fn visit_u64<E>(self, found: u64) -> Result<bool, E> {
        Ok(self.equals(found))
    }

    fn visit_f64<E>(self, found: f64) -> Result<bool, E> {
        Ok(self.equals(found))
    }

    fn visit_str<E>(self, found: &str) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value == found)
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value == "null")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let mut is_found = false;
        while let Some(matches) = items.next_element_seed(self)? {
            is_found |= matches;
        }
        Ok(is_found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<bool, A::Error> {
        let (mut count, mut is_found, mut is_in_first) = (0, false, false);
        while let Some(name) = fields.next_key::<CompactString>()? {
            count += 1;
            // A name may have dots itself.
            let rest = self.path.strip_prefix(&*name);
            if let Some(path) = rest.and_then(|rest| rest.strip_prefix('.').or(rest.is_empty().then_some(""))) {
                is_found |= fields.next_value_seed(Field { path, ..self })?;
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

    #[test]
    fn a_path_leads_through_objects_arrays_and_unions() {
        let json =
            br#"{"a":{"id":9007199254740993,"x":1.50},"items":[{"n":"t\u00e9"},{"n":null}],"u":{"int":7},"d.e":true}"#;
        for (path, value, expected) in [
            ("a.id", "9007199254740993", true),
            ("a.id", "9007199254740992", false),
            ("id", "9007199254740993", false),
            ("a.x", "1.5", true),
            ("items.n", "té", true),
            ("items.n", "t", false),
            ("items.n", "null", true),
            ("u", "7", true),
            ("u.int", "7", true),
            ("d.e", "true", true),
        ] {
            let field = Field {
                path,
                value,
                skips_wrappers: true,
            };
            assert_eq!(field.is_in(json), expected, "{path}={value}");
            assert!(!field.is_in(&[b'['; 100_000]));
        }
    }
}
