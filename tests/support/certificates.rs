//! Certificates for tests, and TLS clients that use them.

use crate::support::client::Client;
use crate::support::{Start, TestFolder};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};
use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

pub type Secure = StreamOwned<ClientConnection, TcpStream>;

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub certificate: String,
}

/// A private key and its certificate in PEM format.
#[derive(Clone)]
pub struct Identity {
    pub key: String,
    pub certificate: String,
}

impl Authority {
    pub fn new(name: &str) -> Authority {
        Authority::who(name, IsCa::Ca(BasicConstraints::Unconstrained))
    }

    /// Makes an end-entity certificate that signs others although it must not.
    pub fn pretended(name: &str) -> Authority {
        Authority::who(name, IsCa::NoCa)
    }

    fn who(name: &str, is_ca: IsCa) -> Authority {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        Authority { issuer, certificate }
    }

    /// Signs a certificate with this subject name for these host names.
    pub fn sign(&self, name: &str, hosts: &[&str]) -> Identity {
        self.sign_until(name, hosts, 4000)
    }

    /// Signs a certificate that expires at the beginning of `year`.
    pub fn sign_until(&self, name: &str, hosts: &[&str], year: i32) -> Identity {
        self.sign_as(IsCa::NoCa, name, hosts, year)
    }

    /// Signs a certificate that may itself sign others.
    pub fn sign_authority(&self, name: &str) -> Identity {
        self.sign_as(IsCa::Ca(BasicConstraints::Unconstrained), name, &[], 4000)
    }

    fn sign_as(&self, is_ca: IsCa, name: &str, hosts: &[&str], year: i32) -> Identity {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Ottla");
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        params.is_ca = is_ca;
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        let key = key.serialize_pem();
        Identity { key, certificate }
    }

    /// Configures a broker with a single TLS listener that trusts this authority.
    pub fn broker(&self, folder: &Path, keystore: &str) -> Start {
        Start::on(folder)
            .set("listeners", "SSL://127.0.0.1:0")
            .set("security.inter.broker.protocol", "SSL")
            .set("ssl.keystore.type", "PEM")
            .set("ssl.keystore.location", keystore)
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.certificates", &self.certificate)
    }
}

impl Identity {
    /// Writes key and certificate to one file, and returns its path.
    pub fn save(&self, folder: &TestFolder, name: &str) -> String {
        let path = folder.join(name);
        std::fs::write(&path, format!("{}{}", self.key, self.certificate)).unwrap();
        path.display().to_string()
    }
}

/// Connects with TLS, trusting this authority, and shows a client certificate if one is given.
pub fn connect(port: u16, trusted: &Authority, shown: Option<&Identity>) -> io::Result<Client<Secure>> {
    connect_in(rustls::ALL_VERSIONS, port, trusted, shown)
}

/// Like `connect`, but supports only the given TLS versions.
pub fn connect_in(
    versions: &[&'static SupportedProtocolVersion],
    port: u16,
    trusted: &Authority,
    shown: Option<&Identity>,
) -> io::Result<Client<Secure>> {
    connect_by(ottla_tls::provider(), versions, port, trusted, shown)
}

/// Like `connect_in`, but supports only the algorithms of `provider`.
pub fn connect_by(
    provider: CryptoProvider,
    versions: &[&'static SupportedProtocolVersion],
    port: u16,
    trusted: &Authority,
    shown: Option<&Identity>,
) -> io::Result<Client<Secure>> {
    connect_as(&known(provider, versions, trusted, shown), port)
}

/// TLS configuration of a client. It caches sessions, so reuse it to resume them.
pub fn known(
    provider: CryptoProvider,
    versions: &[&'static SupportedProtocolVersion],
    trusted: &Authority,
    shown: Option<&Identity>,
) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(trusted.certificate.as_bytes()).unwrap())
        .unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(versions)
        .unwrap();
    let config = config.with_root_certificates(roots);
    Arc::new(match shown {
        None => config.with_no_client_auth(),
        Some(Identity { key, certificate }) => {
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
            config.with_client_auth_cert(chain, key).unwrap()
        }
    })
}

pub fn connect_as(config: &Arc<ClientConfig>, port: u16) -> io::Result<Client<Secure>> {
    let connection = ClientConnection::new(config.clone(), "localhost".try_into().unwrap()).unwrap();
    let stream = Client::connect(("127.0.0.1", port))?.stream;
    let stream = StreamOwned::new(connection, stream);
    Ok(Client { stream, next: 1 })
}
