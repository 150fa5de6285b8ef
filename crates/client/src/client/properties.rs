//! Reads the properties of a client. The error messages are the same as in Kafka's clients.

use ottla_config::{ConfigError, Properties};
use std::time::Duration;

/// The properties of a client. In all methods, `default` is the default for a key that is not set.
pub struct ClientProperties<'a>(pub &'a Properties);

impl ClientProperties<'_> {
    pub fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|text| text.trim())
    }

    pub fn number(&self, key: &str, default: i64, min: i64) -> Result<i64, ConfigError> {
        let Some(text) = self.text(key) else {
            return Ok(default);
        };
        match text.parse() {
            Err(_) => Err(ConfigError::Invalid(format!(
                "Invalid value {text} for configuration {key}: Not a number of type INT"
            ))),
            Ok(number) if number < min => Err(ConfigError::Invalid(format!(
                "Invalid value {number} for configuration {key}: Value must be at least {min}"
            ))),
            Ok(number) => Ok(number),
        }
    }

    pub fn size(&self, key: &str, default: usize) -> Result<usize, ConfigError> {
        let number = self.number(key, default as i64, 0)?;
        Ok(usize::try_from(number).unwrap_or(usize::MAX))
    }

    pub fn milliseconds(&self, key: &str, default: u64) -> Result<Duration, ConfigError> {
        let number = self.number(key, default as i64, 0)?;
        Ok(Duration::from_millis(number.unsigned_abs()))
    }

    pub fn flag(&self, key: &str, default: bool) -> Result<bool, ConfigError> {
        match self.text(key).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true") => Ok(true),
            Some("false") => Ok(false),
            Some(_) => {
                let text = self.text(key).unwrap_or_default();
                Err(ConfigError::Invalid(format!(
                    "Invalid value {text} for configuration {key}: Expected value to be either true or false"
                )))
            }
        }
    }

    /// Returns the value, which must be one of these words. The first one is the default.
    pub fn choice<'w>(&self, key: &str, words: &[&'w str]) -> Result<&'w str, ConfigError> {
        let Some(text) = self.text(key) else {
            return Ok(words.first().copied().unwrap_or_default());
        };
        let found = words.iter().find(|word| **word == text);
        found.copied().ok_or_else(|| {
            let words = words.join(", ");
            ConfigError::Invalid(format!(
                "Invalid value {text} for configuration {key}: String must be one of: {words}"
            ))
        })
    }
}
