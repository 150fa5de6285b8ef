//! TLS versions and cipher suites, with the names that Java uses.

use crate::TlsError;
use rustls::crypto::CryptoProvider;
#[cfg(feature = "aws-lc")]
use rustls::crypto::aws_lc_rs as library;
#[cfg(not(feature = "aws-lc"))]
use rustls::crypto::ring as library;
use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, SupportedProtocolVersion};

pub use library::Ticketer;

/// Versions that Java knows but has disabled.
const OLD_VERSIONS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];
/// Key exchanges that Java knows and that are not supported here. Java combines each of them with each cipher.
const OTHER_EXCHANGES: [&str; 8] = [
    "RSA",
    "DHE_RSA",
    "DHE_DSS",
    "ECDH_RSA",
    "ECDH_ECDSA",
    "ECDHE_RSA",
    "ECDHE_ECDSA",
    "DH_anon",
];
const OTHER_CIPHERS: [&str; 10] = [
    "AES_128_CBC_SHA",
    "AES_256_CBC_SHA",
    "AES_128_CBC_SHA256",
    "AES_256_CBC_SHA256",
    "AES_256_CBC_SHA384",
    "AES_128_GCM_SHA256",
    "AES_256_GCM_SHA384",
    "CHACHA20_POLY1305_SHA256",
    "3DES_EDE_CBC_SHA",
    "NULL_SHA",
];

/// The provider with the key exchanges that current Kafka clients support.
#[cfg_attr(
    not(feature = "aws-lc"),
    expect(
        deprecated,
        reason = "it has none that withstand quantum computers, and neither have Java 17 and librdkafka"
    )
)]
pub fn provider() -> CryptoProvider {
    use library::kx_group;
    CryptoProvider {
        // Clients use the first group for their first message. Nearly every server accepts it.
        kx_groups: vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1],
        ..library::default_provider()
    }
}

/// Returns the provider without the curve P-384. Otherwise a server would choose it whenever a client supports it,
/// which costs one more round trip and several times the CPU time.
pub fn quick(provider: &CryptoProvider) -> CryptoProvider {
    let mut quick = provider.clone();
    quick.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    quick
}

/// Allowed versions and ciphers. An error names the configuration key.
pub fn allowed(
    protocols: &[String],
    suites: &[String],
) -> Result<(CryptoProvider, Vec<&'static SupportedProtocolVersion>), TlsError> {
    let mut provider = provider();
    if !suites.is_empty() {
        if let Some(unknown) = suites.iter().find(|name| !is_known(name, &provider)) {
            return Err(format!("ssl.cipher.suites: Unsupported CipherSuite: {unknown}").into());
        }
        let all = std::mem::take(&mut provider.cipher_suites);
        // Keep the configured order, which is the order of preference.
        let named = suites
            .iter()
            .filter_map(|name| all.iter().find(|suite| name_of(suite) == *name));
        provider.cipher_suites = named.copied().collect();
        if provider.cipher_suites.is_empty() {
            return Err("ssl.cipher.suites: none of them is supported; only suites with forward secrecy are".into());
        }
    }
    let mut versions: Vec<&SupportedProtocolVersion> = Vec::new();
    for name in protocols {
        match name.as_str() {
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.3" => versions.push(&TLS13),
            old if OLD_VERSIONS.contains(&old) => {}
            unknown => return Err(format!("ssl.enabled.protocols: Unsupported protocol: {unknown}").into()),
        }
    }
    if protocols.is_empty() {
        versions = vec![&TLS12, &TLS13];
    }
    // Each suite belongs to one version, so restricting the suites can rule out a version.
    versions.retain(|version| {
        let mut suites = provider.cipher_suites.iter();
        suites.any(|suite| suite.version().version == version.version)
    });
    if versions.is_empty() {
        Err("ssl.enabled.protocols: TLSv1.2 or TLSv1.3 must be enabled, with a matching cipher suite".into())
    } else {
        Ok((provider, versions))
    }
}

/// Java's name of a suite. It differs from that in rustls only in the prefix for TLS 1.3.
fn name_of(suite: &rustls::SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// Whether the suite is supported here or known to Java. The latter are skipped without an error, so that lists written
/// for Kafka still work.
fn is_known(name: &str, provider: &CryptoProvider) -> bool {
    let offered = provider.cipher_suites.iter().any(|suite| name_of(suite) == name);
    let parts = name.strip_prefix("TLS_").or(name.strip_prefix("SSL_"));
    let parts = parts.and_then(|parts| parts.split_once("_WITH_"));
    offered
        || parts
            .is_some_and(|(exchange, cipher)| OTHER_EXCHANGES.contains(&exchange) && OTHER_CIPHERS.contains(&cipher))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_settings_without_any_supported_version_or_suite_are_refused() {
        for (protocols, suites, expected) in [
            ("TLSv1.2,TLSv1.3", "", Ok((9, 2))),
            ("TLSv1.1,TLSv1.2", "", Ok((9, 1))),
            ("", "TLS_AES_256_GCM_SHA384", Ok((1, 1))),
            (
                "TLSv1.2",
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA",
                Ok((1, 1)),
            ),
            (
                "TLSv1.3",
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                Err("ssl.enabled.protocols"),
            ),
            ("", "TLS_RSA_WITH_AES_128_CBC_SHA", Err("ssl.cipher.suites")),
            ("", "TLS_AES_256_GCM_SHA385", Err("ssl.cipher.suites")),
            ("TLSv1.4", "", Err("ssl.enabled.protocols")),
            ("TLSv1", "", Err("ssl.enabled.protocols")),
        ] {
            let list = |text: &str| -> Vec<String> {
                text.split(',')
                    .filter(|name| !name.is_empty())
                    .map(str::to_owned)
                    .collect()
            };
            let allowed = allowed(&list(protocols), &list(suites));
            let allowed = allowed.map(|(provider, versions)| (provider.cipher_suites.len(), versions.len()));
            let allowed = allowed.map_err(|refused| refused.0.split(':').next().unwrap_or("").to_owned());
            assert_eq!(allowed, expected.map_err(str::to_owned), "{protocols} {suites}");
        }
    }
}
