//! Settings `ssl.*` of a listener or a client.

use crate::mapping::Rules;
use std::time::SystemTime;

pub(crate) const KEY_LOCATION: &str = "ottla.ssl.keystore.key.location";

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
    /// The file with the private key, if that of a PEM key store has only the certificates.
    pub key_location: Option<String>,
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
            None if self.key_location.is_some() => KEY_LOCATION,
            None => "ssl.keystore.location",
        }
    }

    /// When each of the files has last changed.
    pub(crate) fn changed(&self) -> [Option<SystemTime>; 3] {
        let files = [&self.keystore.location, &self.key_location, &self.truststore.location];
        files.map(|file| std::fs::metadata(file.as_ref()?).ok()?.modified().ok())
    }

    pub(crate) fn has_pem_file(&self) -> bool {
        [&self.keystore, &self.truststore]
            .iter()
            .any(|store| store.kind == "PEM" && store.location.is_some())
    }
}
