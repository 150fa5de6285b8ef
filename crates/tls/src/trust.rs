//! Verifies certificates by Java's rules, which are in some cases less strict than those of browsers.
//!
//! A certificate in the trust store is always trusted itself. Certificates that it has signed are accepted only if it
//! belongs to a certificate authority. Otherwise the owner of any trusted certificate could issue others.
//!
//! Some certificates are accepted only if an authority in the trust store has signed them directly: those without
//! extensions (version 1), as `openssl x509 -req` used to create them, those that could belong to an authority, as
//! `openssl req -x509` creates them, and those for any purpose. If there are no alternative names, the common name is
//! compared with the host name.

use crate::certificate::Certificate;
use crate::der::{BIT_STRING, Der, SEQUENCE};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use std::fmt;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};

/// The trusted certificates of a listener or client.
#[derive(Clone)]
pub struct Trust {
    /// All certificates of the trust store.
    known: Vec<CertificateDer<'static>>,
    /// The trusted certificates that belong to authorities.
    anchors: Vec<TrustAnchor<'static>>,
    /// Name and public key of each authority.
    authorities: Vec<(Vec<u8>, Vec<u8>)>,
    /// Subjects of the trusted certificates. A server sends them, so that the client can pick a suitable certificate.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// When a server's certificate is verified: whether it must match the host name.
    pub checks_names: bool,
    /// When clients are verified: whether they must have a certificate.
    pub mandatory: bool,
}

impl Trust {
    pub fn new(trusted: &[CertificateDer<'static>], algorithms: WebPkiSupportedAlgorithms) -> Trust {
        let read = trusted
            .iter()
            .filter_map(|trusted| Some((trusted, Certificate::read(trusted)?)));
        let read: Vec<_> = read.collect();
        let vouching = || read.iter().filter(|(_, read)| read.is_authority);
        let anchors = vouching().filter_map(|(trusted, _)| webpki::anchor_from_trusted_cert(trusted).ok());
        let authorities = vouching().map(|(_, read)| (read.subject.to_vec(), read.public_key.to_vec()));
        let hints = read
            .iter()
            .map(|(_, read)| DistinguishedName::in_sequence(read.subject));
        Trust {
            anchors: anchors.map(|anchor| anchor.to_owned()).collect(),
            authorities: authorities.collect(),
            hints: hints.collect(),
            known: trusted.to_vec(),
            algorithms,
            checks_names: false,
            mandatory: false,
        }
    }

    /// Checks the other side's certificate `shown`. `others` are the intermediate certificates that came with it.
    fn check(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), Error> {
        if self.known.iter().any(|known| **known == **shown) {
            return Ok(());
        }
        let read = Certificate::read(shown).ok_or(CertificateError::BadEncoding)?;
        if !read.signs {
            return Err(CertificateError::InvalidPurpose.into());
        }
        let checked = EndEntityCert::try_from(shown).and_then(|certificate| {
            let all = self.algorithms.all;
            let path = certificate.verify_for_usage(all, &self.anchors, others, now, usage, None, None)?;
            let is_authority = |der: CertificateDer<'_>| Certificate::read(&der).is_some_and(|read| read.is_authority);
            Ok(path
                .intermediate_certificates()
                .all(|between| is_authority(between.der())))
        });
        // webpki refuses some certificates that Java accepts. Those get a second chance, see the top of this file.
        match checked {
            Ok(true) => Ok(()),
            Ok(false) => Err(CertificateError::InvalidPurpose.into()),
            Err(webpki::Error::UnsupportedCertVersion) => self.check_directly(&read, now),
            Err(webpki::Error::CaUsedAsEndEntity | webpki::Error::RequiredEkuNotFoundContext(_))
                if !read.is_limited =>
            {
                self.check_directly(&read, now)
            }
            Err(error) => Err(as_error(&error)),
        }
    }

    /// Checks a certificate that an authority in the trust store has signed directly.
    fn check_directly(&self, shown: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let [from, until] = shown.valid;
        if now.as_secs() < from {
            return Err(CertificateError::NotValidYet.into());
        }
        if now.as_secs() > until {
            return Err(CertificateError::Expired.into());
        }
        let mut issuers = self.authorities.iter().filter(|(name, _)| *name == shown.issuer);
        if issuers.any(|(_, key)| self.signed(shown, key).is_some()) {
            Ok(())
        } else {
            Err(CertificateError::UnknownIssuer.into())
        }
    }

    /// `Some` if the certificate was signed with this public key.
    fn signed(&self, shown: &Certificate<'_>, key: &[u8]) -> Option<()> {
        let mut key = Der(key).enter(SEQUENCE)?;
        let kind = key.field(SEQUENCE)?;
        let key = key.field(BIT_STRING)?.strip_prefix(&[0])?;
        let mut fitting = self.algorithms.all.iter().filter(|algorithm| {
            let of_signature = algorithm.signature_alg_id();
            let of_key = algorithm.public_key_alg_id();
            of_signature.as_ref() == shown.algorithm && of_key.as_ref() == kind
        });
        let valid = |algorithm: &&dyn rustls::pki_types::SignatureVerificationAlgorithm| {
            algorithm.verify_signature(key, shown.signed, shown.signature).is_ok()
        };
        fitting.any(valid).then_some(())
    }

    /// Checks that the other side has the certificate's private key. In TLS 1.2, the signature algorithm does not
    /// determine the type of the key.
    fn check_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(shown)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|error| as_error(&error))?;
        let fitting = self
            .algorithms
            .mapping
            .iter()
            .find(|(scheme, _)| *scheme == signed.scheme);
        let mut fitting = fitting.into_iter().flat_map(|(_, kinds)| *kinds);
        if fitting.any(|kind| key.verify_signature(*kind, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }
}

fn public_key<'a>(shown: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'a>, Error> {
    let read = Certificate::read(shown).ok_or(CertificateError::BadEncoding)?;
    Ok(SubjectPublicKeyInfoDer::from(read.public_key))
}

fn as_error(error: &webpki::Error) -> Error {
    let known = match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime | webpki::Error::TrailingData(_) => {
            CertificateError::BadEncoding
        }
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other.clone()))),
    };
    known.into()
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} trusted certificates", self.known.len())
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown, others, now, KeyUsage::server_auth())?;
        let made_out = || Certificate::read(shown).is_some_and(|read| read.is_for(&name.to_str()));
        if !self.checks_names || made_out() {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(CertificateError::NotValidForName.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(shown)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let checked = self.check(shown, others, now, KeyUsage::client_auth());
        checked.map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(shown)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
