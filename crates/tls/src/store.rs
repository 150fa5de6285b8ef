//! Reads private keys and trusted certificates from the files or texts in `ssl.keystore.*` and `ssl.truststore.*`.

use crate::settings::KEY_LOCATION;
use crate::settings::{Store, TlsSettings};
use crate::{TlsError, encrypted, jks, pem, pkcs12};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Content of a key store.
#[derive(Default)]
pub struct Entries {
    pub keys: Vec<KeyEntry>,
    /// Certificates without a private key, in DER.
    pub trusted: Vec<Vec<u8>>,
}

/// A private key with its certificate chain.
pub struct KeyEntry {
    /// Decrypted, in PKCS#8.
    pub key: Vec<u8>,
    /// In DER. The key's own certificate comes first.
    pub chain: Vec<Vec<u8>>,
}

/// Private key and certificate chain of a node or client.
pub type Identity = (PrivateKeyDer<'static>, Vec<CertificateDer<'static>>);

/// Private key and certificate of a node; `None` if nothing is set, because a client may not need them. An error names
/// the configuration key.
pub fn identity(settings: &TlsSettings) -> Result<Option<Identity>, TlsError> {
    check_identity(settings)?;
    let store = &settings.keystore;
    let of_store = |reason| match &store.location {
        Some(location) => format!("ssl.keystore.location: {location}: {reason}"),
        None => format!("ssl.keystore.key: {reason}"),
    };
    let (key, chain) = match (&settings.key, &settings.chain, &store.location) {
        (Some(key), Some(chain), _) => (key.clone(), chain.clone()),
        (_, _, None) => return Ok(None),
        (_, _, Some(location)) if store.kind == "PEM" => {
            if let Some(file) = &settings.key_location {
                let key = text(file).and_then(|key| private_key(&key, settings.key_password.as_deref()));
                let key = key.map_err(|reason| format!("{KEY_LOCATION}: {file}: {reason}"))?;
                let chain = text(location)
                    .and_then(|chain| certificates(&chain))
                    .map_err(of_store)?;
                return Ok(Some((key, chain.into_iter().map(CertificateDer::from).collect())));
            }
            let text = text(location).map_err(of_store)?;
            (text.clone(), text)
        }
        (_, _, Some(location)) => {
            let stored = stored_identity(store, location, settings.key_password.as_deref());
            return Ok(Some(stored.map_err(of_store)?));
        }
    };
    let key = private_key(&key, settings.key_password.as_deref()).map_err(of_store)?;
    let chain = certificates(&chain).map_err(|reason| match &settings.chain {
        Some(_) => format!("ssl.keystore.certificate.chain: {reason}"),
        None => of_store(reason),
    })?;
    Ok(Some((key, chain.into_iter().map(CertificateDer::from).collect())))
}

/// Refuses keystore settings that contradict each other, with Kafka's messages.
fn check_identity(settings: &TlsSettings) -> Result<(), TlsError> {
    let store = &settings.keystore;
    let location = store.location.is_some();
    let password = store.password.is_some();
    let is_pem = store.kind == "PEM";
    let (key, reason) = match (settings.key.is_some(), settings.chain.is_some()) {
        _ if settings.key_location.is_some() && !(is_pem && location) => (
            KEY_LOCATION,
            "This needs ssl.keystore.type=PEM, and the certificates in ssl.keystore.location.",
        ),
        (true, _) if !is_pem => (
            "ssl.keystore.type",
            "SSL private key can be specified only for PEM, but key store type is another.",
        ),
        (true, false) => (
            "ssl.keystore.certificate.chain",
            "SSL private key is specified, but certificate chain is not specified.",
        ),
        (true, true) if location => (
            "ssl.keystore.location",
            "Both SSL key store location and separate private key are specified.",
        ),
        (false, true) => (
            "ssl.keystore.key",
            "SSL certificate chain is specified, but private key is not specified",
        ),
        (false, false) if password && !location => (
            "ssl.keystore.password",
            "SSL key store is not specified, but key store password is specified.",
        ),
        _ if password && is_pem => (
            "ssl.keystore.password",
            "SSL key store password cannot be specified with PEM format, only key password may be specified.",
        ),
        (false, false) if location && !password && !is_pem => (
            "ssl.keystore.password",
            "SSL key store is specified, but key store password is not specified.",
        ),
        _ => return Ok(()),
    };
    Err(format!("{key}: {reason}").into())
}

/// The first key in a JKS or PKCS12 file that has a certificate. Further keys are ignored.
fn stored_identity(store: &Store, location: &str, key_password: Option<&str>) -> Result<Identity, TlsError> {
    let password = store.password.as_deref();
    let key_password = key_password.or(password).unwrap_or("");
    let entries = read(&store.kind, location, password, key_password)?;
    let mut usable = entries.keys.into_iter().filter(|entry| !entry.chain.is_empty());
    let entry = usable.next().ok_or("it has no private key with a certificate")?;
    let chain = entry.chain.into_iter().map(CertificateDer::from).collect();
    Ok((PrivateKeyDer::Pkcs8(entry.key.into()), chain))
}

/// The certificates of the trust store; `None` if none is configured. The certificates of private keys in it are
/// trusted, too.
pub fn trusted(settings: &TlsSettings) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
    let Store {
        kind,
        location,
        password,
    } = &settings.truststore;
    let is_pem = kind == "PEM";
    let refuse = |key: &str, reason: &str| Err(format!("{key}: {reason}").into());
    let of_file = |reason| {
        format!(
            "ssl.truststore.location: {}: {reason}",
            location.as_deref().unwrap_or("")
        )
    };
    let found = match (&settings.certificates, location) {
        (Some(_), _) if !is_pem => {
            let reason =
                format!("SSL trust store certs can be specified only for PEM, but trust store type is {kind}.");
            return refuse("ssl.truststore.certificates", &reason);
        }
        (Some(_), Some(_)) => {
            let reason = "Both SSL trust store location and separate trust certificates are specified.";
            return refuse("ssl.truststore.location", reason);
        }
        (None, None) if password.is_some() => {
            let reason = "SSL trust store is not specified, but trust store password is specified.";
            return refuse("ssl.truststore.password", reason);
        }
        _ if is_pem && password.is_some() => {
            return refuse(
                "ssl.truststore.password",
                "SSL trust store password cannot be specified for PEM format.",
            );
        }
        (None, None) => return Ok(None),
        (Some(text), None) => certificates(text).map_err(|reason| format!("ssl.truststore.certificates: {reason}"))?,
        (None, Some(location)) if is_pem => {
            let certificates = text(location).and_then(|text| certificates(&text));
            certificates.map_err(of_file)?
        }
        (None, Some(location)) => {
            let key_password = password.as_deref().unwrap_or("");
            let entries = read(kind, location, password.as_deref(), key_password).map_err(of_file)?;
            let of_keys = entries
                .keys
                .into_iter()
                .filter_map(|entry| entry.chain.into_iter().next());
            entries.trusted.into_iter().chain(of_keys).collect()
        }
    };
    if found.is_empty() {
        Err(of_file("it has no trusted certificates".into()).into())
    } else {
        Ok(Some(found.into_iter().map(CertificateDer::from).collect()))
    }
}

/// Files in which operating systems store their trusted certificates.
const OF_SYSTEM: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The system's trusted certificates, for clients without a trust store.
pub fn trusted_by_system() -> Vec<CertificateDer<'static>> {
    let found = OF_SYSTEM.iter().find_map(|path| certificates(&text(path).ok()?).ok());
    found
        .unwrap_or_default()
        .into_iter()
        .map(CertificateDer::from)
        .collect()
}

fn text(location: &str) -> Result<String, TlsError> {
    String::from_utf8(bytes(location)?).map_err(|error| TlsError(error.to_string()))
}

fn bytes(location: &str) -> Result<Vec<u8>, TlsError> {
    /// The largest bundles of certificate authorities have less than 1 MiB.
    const MAX_STORE_BYTES: usize = 16 << 20;
    ottla_system::read_limited(location, MAX_STORE_BYTES).map_err(|error| TlsError(error.to_string()))
}

/// Reads a JKS or PKCS12 file. Like Java, it accepts both formats under either name.
fn read(kind: &str, location: &str, password: Option<&str>, key_password: &str) -> Result<Entries, TlsError> {
    if !["JKS", "PKCS12"].contains(&kind) {
        return Err(format!("its type {kind} is not supported, only PEM, PKCS12 and JKS are").into());
    }
    let file = bytes(location)?;
    if file.starts_with(&jks::MAGIC) {
        jks::read(&file, password, key_password)
    } else {
        pkcs12::read(&file, password.unwrap_or(""), key_password)
    }
}

fn certificates(text: &str) -> Result<Vec<Vec<u8>>, TlsError> {
    let sections = pem::sections(text)?.into_iter();
    let found = sections
        .filter(|(name, _)| name.ends_with("CERTIFICATE"))
        .map(|(_, bytes)| bytes);
    let found: Vec<Vec<u8>> = found.collect();
    if found.is_empty() {
        Err("At least one certificate expected, but none found".into())
    } else {
        Ok(found)
    }
}

/// Reads the only private key in a PEM text.
pub fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let mut keys = pem::sections(text)?;
    keys.retain(|(name, _)| name.ends_with("PRIVATE KEY"));
    if keys.len() > 1 {
        return Err(format!("Expected one private key, but found {}", keys.len()).into());
    }
    let (name, bytes) = keys.pop().ok_or("Private key not provided")?;
    Ok(match name {
        "ENCRYPTED PRIVATE KEY" => {
            let password = password.ok_or("the key is encrypted, and its password is not set")?;
            let key = encrypted::private_key(&bytes, password);
            PrivateKeyDer::Pkcs8(
                key.map_err(|reason| format!("the key cannot be decrypted: {reason}"))?
                    .into(),
            )
        }
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(bytes.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(bytes.into()),
        _ => PrivateKeyDer::Pkcs8(bytes.into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapping::Rules;
    use crate::secured::Secured;
    use crate::settings::ClientAuth;
    use std::fs;

    const PASSWORD: &str = "store-secret";

    /// Path of a file that was created by `tests/key_stores/make`.
    fn path(name: &str) -> String {
        format!("{}/../../tests/key_stores/{name}", env!("CARGO_MANIFEST_DIR"))
    }

    fn contents(name: &str) -> Vec<Vec<u8>> {
        let text = fs::read_to_string(path(name)).unwrap();
        pem::sections(&text)
            .unwrap()
            .into_iter()
            .map(|(_, bytes)| bytes)
            .collect()
    }

    fn store(kind: &str, location: Option<String>, password: Option<&str>) -> Store {
        Store {
            kind: kind.to_owned(),
            location,
            password: password.map(str::to_owned),
        }
    }

    fn settings(keystore: Store, truststore: Store, key_password: Option<&str>) -> TlsSettings {
        TlsSettings {
            keystore,
            key_location: None,
            key: None,
            chain: None,
            key_password: key_password.map(str::to_owned),
            truststore,
            certificates: None,
            protocols: Vec::new(),
            suites: Vec::new(),
            client_auth: ClientAuth::Required,
            checks_names: true,
            rules: Rules::parse("DEFAULT").unwrap(),
            allows_other_names: false,
            allows_other_alternatives: false,
        }
    }

    fn nothing() -> Store {
        store("JKS", None, None)
    }

    #[test]
    fn key_stores_of_keytool_and_openssl_can_be_read() {
        let key = &contents("key.pem")[0];
        let chain = contents("chain.pem");
        for (name, kind, key_password) in [
            ("openssl.p12", "PKCS12", None),
            ("openssl-old.p12", "PKCS12", None),
            ("keytool.p12", "JKS", None),
            ("keytool-old.p12", "PKCS12", None),
            ("keytool.jks", "JKS", Some("key-secret")),
        ] {
            let given = settings(store(kind, Some(path(name)), Some(PASSWORD)), nothing(), key_password);
            let (found, certificates) = identity(&given).unwrap().unwrap();
            assert_eq!(found.secret_der(), key, "{name}");
            assert_eq!(
                certificates.iter().map(|found| found.to_vec()).collect::<Vec<_>>(),
                chain,
                "{name}"
            );
        }
        for name in ["encrypted-aes.pem", "encrypted-des.pem", "encrypted-old.pem"] {
            let text = fs::read_to_string(path(name)).unwrap();
            assert_eq!(private_key(&text, Some(PASSWORD)).unwrap().secret_der(), key, "{name}");
        }
    }

    #[test]
    fn trust_stores_of_keytool_and_openssl_can_be_read() {
        for (name, expected) in [
            ("openssl-trust.p12", "authority.pem"),
            ("keytool-trust.p12", "authority.pem"),
            ("keytool-trust.jks", "authority.pem"),
            ("keytool.p12", "broker.pem"),
        ] {
            let given = settings(nothing(), store("PKCS12", Some(path(name)), Some(PASSWORD)), None);
            let found = trusted(&given).unwrap().unwrap();
            assert_eq!(
                found.iter().map(|found| found.to_vec()).collect::<Vec<_>>(),
                contents(expected),
                "{name}"
            );
        }
    }

    #[test]
    fn key_store_errors_name_the_config_and_contain_no_password() {
        let file = |name: &str| Some(path(name));
        for (keystore, key_password, named) in [
            (
                store("PKCS12", file("openssl.p12"), Some("wrong-secret")),
                None,
                "ssl.keystore.location",
            ),
            (
                store("PKCS12", file("openssl.p12"), None),
                None,
                "ssl.keystore.password",
            ),
            (
                store("PKCS12", None, Some("wrong-secret")),
                None,
                "ssl.keystore.password",
            ),
            (
                store("JKS", file("keytool.jks"), Some(PASSWORD)),
                Some("wrong-secret"),
                "ssl.keystore.location",
            ),
            (
                store("JKS", file("none.jks"), Some(PASSWORD)),
                None,
                "ssl.keystore.location",
            ),
            (
                store("BKS", file("keytool.jks"), Some(PASSWORD)),
                None,
                "ssl.keystore.location",
            ),
            (
                store("PEM", file("encrypted-aes.pem"), None),
                None,
                "ssl.keystore.location",
            ),
            (store("PEM", file("chain.pem"), None), None, "ssl.keystore.location"),
            (
                store("PEM", file("key.pem"), Some(PASSWORD)),
                None,
                "ssl.keystore.password",
            ),
            (
                store("PKCS12", file("key.pem"), Some(PASSWORD)),
                None,
                "ssl.keystore.location",
            ),
        ] {
            let refused = Secured::new(settings(keystore, nothing(), key_password))
                .unwrap_err()
                .to_string();
            assert!(refused.starts_with(&format!("{named}: ")), "{refused}");
            assert!(!refused.contains("-secret"), "{refused}");
        }
    }

    #[test]
    fn a_certificate_without_extensions_is_accepted_from_a_trusted_issuer() {
        let with = |trust: &str| {
            let keys = file("openssl.p12");
            let trust = file(trust);
            Secured::new(settings(
                store("PKCS12", keys, Some(PASSWORD)),
                store("PKCS12", trust, Some(PASSWORD)),
                None,
            ))
        };
        fn file(name: &str) -> Option<String> {
            Some(path(name))
        }
        let node = with("keytool-trust.p12").unwrap();
        assert_eq!(node.check_accepts(&node), Ok(()));
    }
}
