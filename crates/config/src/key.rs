//! Describes a configuration key, and defines the macro with which the tables in `keys` are written.

use crate::check::Check;
use crate::error::ConfigError;
use crate::value::Value;

/// A configuration key.
pub struct Key {
    pub name: &'static str,
    pub kind: ValueType,
    pub default: Default,
    pub check: Check,
    pub importance: Importance,
    pub origin: Origin,
    /// The description that DescribeConfigs returns on request.
    pub documentation: &'static str,
    pub support: Support,
}

/// What Ottla does with a key. `tests/reference.rs` checks that against the code, and writes it into the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Honoured,
    /// The key has no effect, for this reason. That is not allowed if ignoring it could lift a limit or a protection.
    NoMeaning(&'static str),
    /// A node does not start if the key is set, for this reason. Exempt are its default and the listed values, which
    /// ask for what Ottla does anyway.
    Refused(&'static str, &'static [&'static str]),
}

/// Type of a key, with the numbers from DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ValueType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    /// The name of a Java class. Only Kafka's own classes are accepted.
    Class = 8,
    /// A string that is hidden in descriptions and messages.
    Password = 9,
}

/// The value that a key has if it is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Default {
    /// There is no default, so leaving the key out is an error.
    Required,
    Null,
    /// Written as in a properties file, and parsed by the key's type.
    Text(&'static str),
}

/// Importance of a key, as in Kafka's documentation. Internal keys are checked, but shown only if they were set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
    Internal,
    /// A public key that Kafka 4.4 has added. It is treated as internal, so that descriptions equal those of 4.3.
    Newer,
}

/// How a key can be set, and where its default comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A broker key that can be set only in the properties file.
    ReadOnly,
    /// A broker key that can be changed at run time, but only for a single broker.
    PerBroker,
    /// A broker key that can be changed at run time, for one broker or for all.
    ClusterWide,
    /// A key of a topic or group. Its default is the first of these broker keys that is set, multiplied by the factor
    /// to convert the unit.
    From(&'static [(&'static str, i64)]),
    /// A key of a topic, group or client that has no corresponding broker key.
    Own,
}

impl Key {
    pub fn is_internal(&self) -> bool {
        matches!(self.importance, Importance::Internal | Importance::Newer)
    }

    /// Whether the value must be hidden in responses and messages.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ValueType::Password
    }

    /// Whether the key can be changed at run time.
    pub(crate) fn is_dynamic(&self) -> bool {
        matches!(self.origin, Origin::PerBroker | Origin::ClusterWide)
    }

    /// The broker keys that supply the default of a topic or group key, with the factor to its unit.
    pub fn synonyms(&self) -> &'static [(&'static str, i64)] {
        match self.origin {
            Origin::From(synonyms) => synonyms,
            _ => &[],
        }
    }

    /// Whether this text means the same as leaving the key out.
    pub(crate) fn is_default(&self, text: &str) -> bool {
        match self.default_value() {
            Ok(Value::Null) => text.trim().is_empty(),
            default => default.is_ok() && Value::parse(self, text).ok() == default.ok(),
        }
    }

    /// Parses and checks a value.
    pub fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        let value = Value::parse(self, text)?;
        self.check.ensure(self.name, &value)?;
        Ok(value)
    }

    /// The value if none was set.
    pub fn default_value(&self) -> Result<Value, ConfigError> {
        match self.default {
            Default::Text(text) => Value::parse(self, text),
            Default::Null => Ok(Value::Null),
            Default::Required => Err(ConfigError::Invalid(format!(
                "Missing required configuration \"{}\" which has no default value.",
                self.name
            ))),
        }
    }

    /// The default as in a properties file. `None` if it is null or the key is required.
    pub fn default_text(&self) -> Option<&'static str> {
        match self.default {
            Default::Text(text) => Some(text),
            Default::Null | Default::Required => None,
        }
    }
}

/// Declares a table of keys. Each row has a name, type, default, check, importance, origin and documentation. A key
/// that is not honoured also has its `Support`.
macro_rules! keys {
    ($table:ident: $($name:literal $kind:ident = $default:tt, $check:expr, $importance:ident, $origin:expr,
        $documentation:literal $(, $support:expr)?;)*) => {
        pub static $table: &[$crate::key::Key] = {
            #[allow(unused_imports)]
            use $crate::check::Check::*;
            #[allow(unused_imports)]
            use $crate::key::{Origin::*, Support::*};
            &[$($crate::key::Key {
                name: $name,
                kind: $crate::key::ValueType::$kind,
                default: $crate::key::keys!(@default $default),
                check: $check,
                importance: $crate::key::Importance::$importance,
                origin: $origin,
                documentation: $documentation,
                support: $crate::key::keys!(@support $($support)?),
            },)*]
        };
    };
    (@support) => { $crate::key::Support::Honoured };
    (@support $support:expr) => { $support };
    (@default required) => { $crate::key::Default::Required };
    (@default null) => { $crate::key::Default::Null };
    (@default $text:literal) => { $crate::key::Default::Text($text) };
}

pub(crate) use keys;
