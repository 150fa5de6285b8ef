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
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Maximum size of keys and tokens from files or responses.
const MAX_BYTES: u64 = 1 << 20;

/// Reads a text file of at most `MAX_BYTES` bytes. The caller adds the path to the error.
fn text_in(path: &Path) -> Result<String, SecurityError> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text));
    match read {
        Ok(length) if length as u64 > MAX_BYTES => Err("it is too large".into()),
        Ok(_) => Ok(text),
        Err(error) => Err(error.to_string().into()),
    }
}
