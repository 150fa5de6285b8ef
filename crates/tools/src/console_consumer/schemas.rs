//! Prints the keys and values of Confluent's serializers as JSON. All others are printed as without a registry.

use ottla_client::hosting::EncodedPart;
use ottla_config::Properties;
#[cfg(feature = "schema-registry")]
use {
    crate::print_error,
    ottla_registry::remote::{DecodeError, Decoder},
    std::sync::Once,
};

/// The formatter property that `--schema-registry` sets.
pub const URL: &str = "schema.registry.url";

#[cfg(feature = "schema-registry")]
pub struct Schemas {
    decoder: Decoder,
    warning: Once,
}

#[cfg(feature = "schema-registry")]
impl Schemas {
    pub fn new(urls: &str, given: &Properties) -> Result<Schemas, String> {
        Ok(Schemas {
            decoder: Decoder::new(urls, given).map_err(|error| error.to_string())?,
            warning: Once::new(),
        })
    }

    /// `None` if the bytes do not fit a schema. The error says why the registry cannot be used.
    pub fn json(&self, part: &EncodedPart) -> Result<Option<String>, String> {
        match self.decoder.decode(part) {
            Ok(json) => Ok(Some(json)),
            Err(DecodeError::Registry(reason)) => Err(reason),
            Err(DecodeError::Record(reason)) => {
                let warning = format!(
                    "ottla: warning: records that match no schema are printed unchanged. The first error: {reason}"
                );
                self.warning.call_once(|| print_error(warning));
                Ok(None)
            }
        }
    }
}

#[cfg(not(feature = "schema-registry"))]
pub enum Schemas {}

#[cfg(not(feature = "schema-registry"))]
impl Schemas {
    pub fn new(_: &str, _: &Properties) -> Result<Schemas, String> {
        Err("This build cannot read schemas. Build it with --features schema-registry.".into())
    }

    pub fn json(&self, _: &EncodedPart) -> Result<Option<String>, String> {
        match *self {}
    }
}
