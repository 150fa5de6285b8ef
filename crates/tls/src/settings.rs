//! Settings `ssl.*` of a listener or a client.

use crate::mapping::Rules;
use std::time::SystemTime;

/// Whether clients need a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// The client is asked for a certificate, but may connect without one.
    Requested,
    Required,
}

/// TLS settings. Has no `Debug`, because it contains passwords.
#[derive(Clone, PartialEq)]
pub struct TlsSettings {
    pub keystore: Store,
    /// `ssl.keystore.key`: the private key as PEM text, instead of a file.
    pub key: Option<String>,
    /// `ssl.keystore.certificate.chain`: its certificates as PEM text.
    pub chain: Option<String>,
    /// `ssl.key.password`. For JKS and PKCS12, the store's password is used if this is not set.
    pub key_password: Option<String>,
    pub truststore: Store,
    /// `ssl.truststore.certificates`: trusted certificates as PEM text, instead of a file.
    pub certificates: Option<String>,
    /// `ssl.enabled.protocols`. Empty allows TLS 1.2 and 1.3.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`, in order of preference. Empty allows all supported ones.
    pub suites: Vec<String>,
    pub client_auth: ClientAuth,
    /// Whether a server's certificate must match the host name.
    pub checks_names: bool,
    pub rules: Rules,
    /// `ssl.allow.dn.changes`: whether a reloaded certificate may have another subject.
    pub allows_other_names: bool,
    /// `ssl.allow.san.changes`: whether a reloaded certificate may lack alternative names of the old one.
    pub allows_other_alternatives: bool,
}

/// A key store or trust store.
#[derive(Clone, PartialEq)]
pub struct Store {
    /// Type of the store in upper case, such as `JKS`.
    pub kind: String,
    pub location: Option<String>,
    pub password: Option<String>,
}

impl TlsSettings {
    /// Name of the configuration key that contains the private key.
    pub(crate) fn names_key(&self) -> &'static str {
        match self.key {
            Some(_) => "ssl.keystore.key",
            None => "ssl.keystore.location",
        }
    }
}

impl Store {
    /// Time of the last change of the file.
    pub fn changed(&self) -> Option<SystemTime> {
        let file = std::fs::metadata(self.location.as_ref()?).ok()?;
        file.modified().ok()
    }
}
