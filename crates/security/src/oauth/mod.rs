//! OAuth identity providers: verifies tokens with the keys that they publish, and gets tokens for clients.
//!
//! This is what the SASL mechanism OAUTHBEARER needs. For the server's side, begin with `issuer`, which caches the
//! provider's keys, and `jwt`, which checks a token. For the client's side, begin with `token_cache`, which keeps a
//! token fresh, and `retriever`, which fetches it.

pub(crate) mod assertion;
pub mod client_settings;
pub(crate) mod issuer;
pub mod jwt;
pub mod listener_settings;
pub mod retriever;
pub mod token_cache;
mod unsigned;

use crate::SecurityError;
use std::path::Path;

/// Maximum size of keys and tokens from files or responses.
const MAX_BYTES: usize = 1 << 20;

/// Reads a text file of at most `MAX_BYTES` bytes. The caller adds the path to the error.
fn text_in(path: &Path) -> Result<String, SecurityError> {
    let bytes = ottla_system::read_limited(path, MAX_BYTES).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(bytes).map_err(|error| error.to_string())?)
}
