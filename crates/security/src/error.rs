//! The error of this crate.

use ottla_config::ConfigError;
use ottla_http::client::HttpError;
use ottla_text::json::JsonError;
use ottla_tls::TlsError;

/// Why a key, a login, a token or a ticket cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A request to an identity provider has failed.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// A token or a provider's response lacks a field, or has one of the wrong type.
    #[error(transparent)]
    Json(#[from] JsonError),
    #[error("{0}")]
    Invalid(String),
}

impl From<String> for SecurityError {
    fn from(reason: String) -> SecurityError {
        SecurityError::Invalid(reason)
    }
}

impl From<&str> for SecurityError {
    fn from(reason: &str) -> SecurityError {
        SecurityError::Invalid(reason.to_owned())
    }
}

impl From<SecurityError> for ConfigError {
    fn from(error: SecurityError) -> ConfigError {
        ConfigError::Invalid(error.to_string())
    }
}
