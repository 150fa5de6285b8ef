//! Assertions (RFC 7523): short-lived tokens that a client signs itself to authenticate to its identity provider
//! (KIP-1139, KIP-1258).

use crate::SecurityError;
use crate::oauth::jwt::Own;
use crate::oauth::text_in;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_system as system;
use ottla_text::json::Json;
use ottla_types::{Timestamp, Uuid};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use std::path::{Path, PathBuf};

/// Where an assertion comes from.
#[derive(Clone, PartialEq)]
pub enum Assertion {
    /// A file that another program renews before the assertion expires.
    File(PathBuf),
    /// A new assertion is signed for each request.
    Signed(Box<Signing>),
}

/// The settings `sasl.oauthbearer.assertion.*`.
#[derive(Clone, PartialEq)]
pub struct Signing {
    /// RS256 or ES256.
    pub algorithm: String,
    /// PEM file with the private key.
    pub key: PathBuf,
    pub passphrase: Option<String>,
    /// The claims `aud`, `iss` and `sub`, if they are configured.
    pub claims: Vec<(String, Json)>,
    /// File with additional fields for the header and the claims.
    pub template: Option<PathBuf>,
    /// The claim `exp` is this long after the time of signing.
    pub seconds_after: i64,
    /// The claim `nbf` is this long before the time of signing, in case the provider's clock is behind.
    pub seconds_before: i64,
    /// Whether to add a random `jti` claim, by which the provider can detect a replay.
    pub has_id: bool,
}

impl Assertion {
    /// Creates an assertion. The files are read each time, because they may have changed.
    pub fn make(&self, now: Timestamp) -> Result<String, SecurityError> {
        match self {
            Assertion::File(path) => Own::read(&read(path)?)
                .map(|assertion| assertion.text)
                .map_err(|reason| format!("{}: {reason}", path.display()).into()),
            Assertion::Signed(signing) => signing.make(now),
        }
    }
}

fn read(path: &Path) -> Result<String, SecurityError> {
    text_in(path).map_err(|reason| format!("{}: {reason}", path.display()).into())
}

impl Signing {
    /// Builds the JWT. The template overrides the configured claims; algorithm, type and times override the template.
    fn make(&self, now: Timestamp) -> Result<String, SecurityError> {
        let mut header = Vec::new();
        let mut claims = self.claims.clone();
        if let Some(path) = &self.template {
            let malformed = || format!("{}: it is not a valid assertion template", path.display());
            let template = Json::parse(&read(path)?).ok_or_else(malformed)?;
            for (name, part) in [("header", &mut header), ("payload", &mut claims)] {
                if let Some(fields) = template.find(name).map_err(|_| malformed())? {
                    part.extend_from_slice(fields.object().map_err(|_| malformed())?);
                }
            }
        }
        header.extend([
            ("alg".into(), Json::text(&*self.algorithm)),
            ("typ".into(), Json::text("JWT")),
        ]);
        let now = now.div_euclid(1000);
        let times = [
            ("iat", now),
            ("exp", now + self.seconds_after),
            ("nbf", now - self.seconds_before),
        ];
        claims.extend(times.map(|(name, time)| (name.to_owned(), Json::number(time))));
        if self.has_id {
            let mut id = [0; 16];
            system::fill_random(&mut id).map_err(|error| error.to_string())?;
            claims.push(("jti".to_owned(), Json::text(Uuid(id).to_string())));
        }
        let encode = |fields| BASE64_URL_SAFE_NO_PAD.encode(Json::Object(without_duplicate_fields(fields)).to_string());
        let signed = format!("{}.{}", encode(header), encode(claims));
        let signature = self.sign(signed.as_bytes());
        let signature = signature.map_err(|reason| format!("{}: {reason}", self.key.display()))?;
        Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }

    fn sign(&self, signed: &[u8]) -> Result<Vec<u8>, SecurityError> {
        let text = text_in(&self.key)?;
        let key = ottla_tls::private_key(&text, self.passphrase.as_deref())?;
        let key = key.secret_der();
        let random = SystemRandom::new();
        let unfit = |_| format!("it has no key for {}", self.algorithm);
        if self.algorithm.eq_ignore_ascii_case("ES256") {
            let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key, &random).map_err(unfit)?;
            let signature = pair.sign(&random, signed).map_err(|error| error.to_string())?;
            return Ok(signature.as_ref().to_vec());
        }
        let pair = RsaKeyPair::from_pkcs8(key).map_err(unfit)?;
        let mut signature = vec![0; pair.public().modulus_len()];
        let done = pair.sign(&RSA_PKCS1_SHA256, &random, signed, &mut signature);
        done.map_err(|error| error.to_string())?;
        Ok(signature)
    }
}

/// If several fields have the same name, keeps only the last one.
fn without_duplicate_fields(fields: Vec<(String, Json)>) -> Vec<(String, Json)> {
    let mut kept: Vec<(String, Json)> = Vec::new();
    for (name, value) in fields {
        kept.retain(|(known, _)| *known != name);
        kept.push((name, value));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::BASE64_STANDARD;
    use ottla_system::Scratch;
    use ring::signature::{ECDSA_P256_SHA256_FIXED, KeyPair, UnparsedPublicKey};
    use std::fs;

    #[test]
    fn client_assertions_are_signed_and_contain_the_configured_claims() {
        let folder = Scratch::make().unwrap();
        let (key, template) = (folder.path().join("key.pem"), folder.path().join("template.json"));
        let random = SystemRandom::new();
        let made = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, made.as_ref(), &random).unwrap();
        let text = BASE64_STANDARD.encode(made.as_ref());
        fs::write(
            &key,
            format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n"),
        )
        .unwrap();
        fs::write(
            &template,
            r#"{"header":{"kid":"k","alg":"x"},"payload":{"sub":"other","iat":1}}"#,
        )
        .unwrap();
        let signing = Signing {
            algorithm: "ES256".to_owned(),
            key,
            passphrase: None,
            claims: vec![("iss".into(), Json::text("me")), ("sub".into(), Json::text("me"))],
            template: Some(template),
            seconds_after: 300,
            seconds_before: 60,
            has_id: false,
        };
        let assertion = Assertion::Signed(Box::new(signing)).make(1_000_999).unwrap();
        let (signed, signature) = assertion.rsplit_once('.').unwrap();
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap();
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, pair.public_key());
        public.verify(signed.as_bytes(), &signature).unwrap();
        let parts = signed
            .split('.')
            .map(|part| BASE64_URL_SAFE_NO_PAD.decode(part).unwrap());
        let parts: Vec<String> = parts.map(|part| String::from_utf8(part).unwrap()).collect();
        let claims = r#"{"iss":"me","sub":"other","iat":1000,"exp":1300,"nbf":940}"#;
        assert_eq!(parts, [r#"{"kid":"k","alg":"ES256","typ":"JWT"}"#, claims]);
    }
}
