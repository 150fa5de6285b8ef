//! The typed values of all keys of a table. Asking for a key that is not in the table, or for the wrong type, is a
//! programming error and panics.

use crate::Properties;
use crate::error::ConfigError;
use crate::key::Key;
use crate::value::Value;
use std::collections::HashMap;

/// The values by key name.
#[derive(Clone, Debug, PartialEq)]
pub struct Values(HashMap<&'static str, Value>);

impl Values {
    /// Parses the keys of a table from `given`. Keys that are not set get their defaults.
    pub fn parse(table: impl Iterator<Item = &'static Key>, given: &Properties) -> Result<Values, ConfigError> {
        let table = Vec::from_iter(table);
        let mut values = HashMap::with_capacity(table.len());
        for key in table {
            let value = match given.get(key.name) {
                Some(text) => key.parse(text)?,
                None => key.default_value()?,
            };
            values.insert(key.name, value);
        }
        Ok(Values(values))
    }

    /// Replaces the value of a key.
    pub fn set(&mut self, key: &'static Key, value: Value) {
        self.0.insert(key.name, value);
    }

    /// Panics if the table has no such key.
    pub fn get(&self, name: &str) -> &Value {
        match self.0.get(name) {
            Some(value) => value,
            None => panic!("no key {name} in this table"),
        }
    }

    pub fn boolean(&self, name: &str) -> bool {
        match self.get(name) {
            Value::Boolean(value) => *value,
            other => wrong(name, other),
        }
    }

    /// The value of an INT or SHORT key.
    pub fn int(&self, name: &str) -> i32 {
        match self.get(name) {
            Value::Int(value) => *value,
            Value::Short(value) => i32::from(*value),
            other => wrong(name, other),
        }
    }

    /// The value of a LONG, INT or SHORT key.
    pub fn long(&self, name: &str) -> i64 {
        match self.get(name) {
            Value::Long(value) => *value,
            _ => i64::from(self.int(name)),
        }
    }

    /// Like `long`, for a key whose default is null.
    pub fn optional_long(&self, name: &str) -> Option<i64> {
        (!self.get(name).is_null()).then(|| self.long(name))
    }

    pub fn double(&self, name: &str) -> f64 {
        match self.get(name) {
            Value::Double(value) => *value,
            other => wrong(name, other),
        }
    }

    /// The value of a STRING, CLASS or PASSWORD key. `None` if it is null.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name).as_text()
    }

    /// The value of a LIST key. Empty if it is null.
    pub fn list(&self, name: &str) -> &[String] {
        self.get(name).as_list()
    }
}

fn wrong(name: &str, value: &Value) -> ! {
    panic!("key {name} is not of the type asked for: {value:?}")
}
