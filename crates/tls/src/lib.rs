//! TLS: reads the keys and trusted certificates from Kafka's configuration, encrypts connections, and maps client
//! certificates to principals.
//!
//! All connections of a node use the type `Stream`, with or without TLS.
//!
//! Begin with `secured`, which turns `TlsSettings` into handshakes, and `stream`. `stores` replaces keys at run time,
//! and `trust` decides which certificates are accepted. `store` reads the files with the help of `pem`, `jks` and
//! `pkcs12`.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod certificate;
mod der;
mod encrypted;
mod failure;
pub mod jks;
mod mapping;
mod name;
mod pem;
pub mod pkcs12;
mod secured;
mod settings;
mod store;
mod stores;
mod stream;
mod suites;
mod trust;

pub use failure::{explain, is_refusal};
pub use mapping::Rules;
pub use secured::{Secured, Security};
pub use settings::{ClientAuth, Store, TlsSettings};
pub use store::{private_key, trusted, trusted_by_system};
pub use stores::{ListenerAccess, ListenerTls, Stores};
pub use stream::Stream;
pub use suites::provider;

/// Why a key store or a setting `ssl.*` cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl From<String> for TlsError {
    fn from(reason: String) -> TlsError {
        TlsError(reason)
    }
}

impl From<&str> for TlsError {
    fn from(reason: &str) -> TlsError {
        TlsError(reason.to_owned())
    }
}
