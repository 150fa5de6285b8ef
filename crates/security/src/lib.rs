//! Turns the security settings of a node or a client into keys, tokens and tickets.
//!
//! - `tls` reads the settings `ssl.*`, and has the key stores of a node's listeners.
//! - `jaas` parses a login, and `jaas_file` finds the logins in Java's JAAS file.
//! - `config_providers` reads the files and environment variables that values like `${file:…}` refer to, and
//!   `dynamic_configs` limits what a config that is set at run time may use.
//! - `oauth` gets and checks the tokens of identity providers.
//! - `kerberos` uses the library of the system, in builds with the feature `gssapi`.
//!
//! The SASL exchanges and the ACLs need no I/O, and are in `ottla_decisions::auth`.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod config_providers;
pub mod dynamic_configs;
mod error;
pub mod jaas;
pub mod jaas_file;
pub mod jaas_words;
mod java_options;
#[cfg(any(test, feature = "gssapi"))]
pub mod kerberos;
mod node_keys;
pub mod oauth;
pub mod tls;

pub use error::SecurityError;
