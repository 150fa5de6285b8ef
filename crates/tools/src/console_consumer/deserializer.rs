//! Kafka's deserializers: decode bytes and return the text that Java would print for the value.
//!
//! They are chosen by their full class name, as with `--value-deserializer`. Only the classes in `KNOWN` exist here,
//! because no Java code can be loaded. Numbers are big-endian.

use crate::failures;
use ottla_config::value::java_double;
use std::fmt::Write;

const PACKAGE: &str = "org.apache.kafka.common.serialization.";

/// One of the deserializer classes in Kafka's client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Deserializer {
    String,
    Bytes,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    Uuid,
}

/// The class names, without the package and without the ending `Deserializer`.
const KNOWN: &[(&str, Deserializer)] = &[
    ("String", Deserializer::String),
    ("Bytes", Deserializer::Bytes),
    ("Short", Deserializer::Short),
    ("Integer", Deserializer::Integer),
    ("Long", Deserializer::Long),
    ("Float", Deserializer::Float),
    ("Double", Deserializer::Double),
    ("Boolean", Deserializer::Boolean),
    ("UUID", Deserializer::Uuid),
];

impl Deserializer {
    /// Finds a deserializer by its class name. Logs an error and returns `None` if the class is unknown.
    pub fn find(class: &str) -> Option<Deserializer> {
        let name = class
            .strip_prefix(PACKAGE)
            .and_then(|name| name.strip_suffix("Deserializer"));
        let found = KNOWN.iter().find(|(known, _)| Some(*known) == name);
        if found.is_none() {
            failures::log(
                "org.apache.kafka.tools.consumer.DefaultMessageFormatter",
                format_args!("Unable to instantiate a deserializer from {class}"),
            );
        }
        found.map(|(_, deserializer)| *deserializer)
    }

    /// Decodes a value. An error is the message of Kafka's exception.
    pub fn text(self, bytes: &[u8]) -> Result<String, String> {
        let wrong_size = |name: &str, size: usize| format!("Size of data received by {name}Deserializer is not {size}");
        Ok(match self {
            Deserializer::String => String::from_utf8_lossy(bytes).into_owned(),
            Deserializer::Bytes => escaped(bytes),
            Deserializer::Short => {
                let number = bytes.try_into().map_err(|_| wrong_size("Short", 2))?;
                i16::from_be_bytes(number).to_string()
            }
            Deserializer::Integer => {
                let number = bytes.try_into().map_err(|_| wrong_size("Integer", 4))?;
                i32::from_be_bytes(number).to_string()
            }
            Deserializer::Long => {
                let number = bytes.try_into().map_err(|_| wrong_size("Long", 8))?;
                i64::from_be_bytes(number).to_string()
            }
            Deserializer::Float => {
                let number = bytes
                    .try_into()
                    .map_err(|_| "Size of data received by Deserializer is not 4")?;
                // A direct conversion to `f64` would show digits that the `f32` never had, like 0.10000000149011612.
                let text = f32::from_be_bytes(number).to_string();
                java_double(text.parse().unwrap_or(f64::NAN))
            }
            Deserializer::Double => {
                let number = bytes
                    .try_into()
                    .map_err(|_| "Size of data received by Deserializer is not 8")?;
                java_double(f64::from_be_bytes(number))
            }
            Deserializer::Boolean => match bytes {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                [_] => return Err("Unexpected byte received by BooleanDeserializer: ".to_owned() + &escaped(bytes)),
                _ => return Err("Size of data received by BooleanDeserializer is not 1".to_owned()),
            },
            Deserializer::Uuid => String::from_utf8_lossy(bytes).to_lowercase(),
        })
    }
}

/// Writes bytes that are not printable ASCII as `\x1F`.
fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b' '..=b'[' | b']'..=b'~' => text.push(char::from(*byte)),
            // Writing to a string never fails.
            _ => drop(write!(text, "\\x{byte:02X}")),
        }
    }
    text
}
