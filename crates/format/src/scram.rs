//! SCRAM credentials: computed from a password, and read from the notation of `--add-scram`.
//!
//! The password itself is not stored. The record has the salt, the iteration count, and the two keys that SCRAM derives
//! from the salted password (RFC 5802).

use crate::World;
use crate::error::FormatError;
use bytes::Bytes;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_text::from_base64;
use std::collections::BTreeMap;

/// Kafka's minimum for both mechanisms, and its default.
const MIN_ITERATIONS: i32 = 4096;
/// Kafka's maximum for both mechanisms.
const MAX_ITERATIONS: i32 = 16_384;

/// Reads `SCRAM-SHA-256=[name=alice,password=secret]` and computes the credential.
pub fn parse(argument: &str, world: &mut World<'_>) -> Result<UserScramCredentialRecord, FormatError> {
    let argument = argument.trim();
    let Some((mechanism, rest)) = argument.split_once('=') else {
        return Err(FormatError(format!(
            "Failed to find equals sign in SCRAM argument '{argument}'"
        )));
    };
    let Some(mechanism) = Mechanism::from_name(mechanism) else {
        return Err(FormatError(format!(
            "The add-scram mechanism {mechanism} is not supported."
        )));
    };
    let rest = rest
        .strip_prefix('[')
        .ok_or(FormatError::new("Expected configuration string to start with ["))?;
    let rest = rest
        .strip_suffix(']')
        .ok_or(FormatError::new("Expected configuration string to end with ]"))?;
    credential(mechanism, components(rest)?, world)
}

/// Derives the stored credential from a password.
pub fn of_password(
    mechanism: &str,
    name: &str,
    password: &str,
    world: &mut World<'_>,
) -> Result<UserScramCredentialRecord, FormatError> {
    let unknown = || FormatError(format!("The mechanism {mechanism} is not supported."));
    let mechanism = Mechanism::from_name(mechanism).ok_or_else(unknown)?;
    credential(
        mechanism,
        BTreeMap::from([("name", name), ("password", password)]),
        world,
    )
}

/// Splits `name=alice,password="secret"` into names and values. Quotes around a value are removed, but they do not
/// protect a comma.
fn components(text: &str) -> Result<BTreeMap<&str, &str>, FormatError> {
    let mut components = BTreeMap::new();
    for component in text.trim_end_matches(',').split(',') {
        let Some((name, value)) = component.split_once('=') else {
            return Err(FormatError(format!(
                "No equals sign found in SCRAM component: {component}"
            )));
        };
        let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        components.insert(name, unquoted.unwrap_or(value));
    }
    Ok(components)
}

/// Builds the record from `name`, `password` or `saltedpassword`, and the optional `salt` and `iterations`. Any other
/// name is an error.
fn credential(
    mechanism: Mechanism,
    mut given: BTreeMap<&str, &str>,
    world: &mut World<'_>,
) -> Result<UserScramCredentialRecord, FormatError> {
    let name = given
        .remove("name")
        .ok_or(FormatError::new("You must supply 'name' to add-scram"))?;
    let salt = match given.remove("salt") {
        Some(text) => Some(base64(text).ok_or_else(|| FormatError(format!("Failed to decode given salt: {text}")))?),
        None => None,
    };
    let iterations = match given.remove("iterations") {
        Some(text) => text
            .parse()
            .map_err(|_| FormatError(format!("Failed to parse iterations count: {text}")))?,
        None => MIN_ITERATIONS,
    };
    let (password, salted) = (given.remove("password"), given.remove("saltedpassword"));
    let secret = secret(password, salted, salt.is_some())?;
    if !given.is_empty() {
        let unknown: Vec<&str> = given.into_keys().collect();
        return Err(FormatError(format!(
            "Unknown SCRAM configurations: {}",
            unknown.join(", ")
        )));
    }
    check_iterations(mechanism, iterations)?;
    let salt = salt.unwrap_or_else(|| random_salt(world));
    let salted = match secret {
        Secret::Password(password) => mechanism.salted_password(password, &salt, iterations),
        Secret::Salted(bytes) => bytes,
    };
    Ok(UserScramCredentialRecord {
        name: name.into(),
        mechanism: mechanism as i8,
        salt: Bytes::from(salt),
        stored_key: Bytes::from(mechanism.stored_key(&salted)),
        server_key: Bytes::from(mechanism.server_key(&salted)),
        iterations,
    })
}

/// The secret from which the keys are derived.
enum Secret<'a> {
    Password(&'a str),
    /// A password that the user has already salted, so that it does not appear on the command line.
    Salted(Vec<u8>),
}

/// Chooses the secret. If both are given, the plain password counts. A salted one is useless without its salt.
fn secret<'a>(password: Option<&'a str>, salted: Option<&str>, has_salt: bool) -> Result<Secret<'a>, FormatError> {
    match (password, salted) {
        (Some(password), None) => Ok(Secret::Password(password)),
        (Some(password), Some(_)) => Ok(Secret::Password(password)),
        (None, None) => Err(FormatError::new(
            "You must supply one of 'password' or 'saltedpassword' to add-scram",
        )),
        (None, Some(_)) if !has_salt => Err(FormatError::new(
            "You must supply 'salt' with 'saltedpassword' to add-scram",
        )),
        (None, Some(text)) => match base64(text) {
            Some(bytes) => Ok(Secret::Salted(bytes)),
            None => Err(FormatError(format!("Failed to decode given saltedPassword: {text}"))),
        },
    }
}

fn check_iterations(mechanism: Mechanism, iterations: i32) -> Result<(), FormatError> {
    let name = mechanism.constant();
    let refuse = |relation: &str, limit: i32| {
        Err(FormatError(format!(
            "The 'iterations' value must be {relation} {limit} for add-scram using {name}"
        )))
    };
    match iterations {
        few if few < MIN_ITERATIONS => refuse(">=", MIN_ITERATIONS),
        many if many > MAX_ITERATIONS => refuse("<=", MAX_ITERATIONS),
        _ => Ok(()),
    }
}

/// A salt of letters and digits, like Kafka's, because some of Kafka's tools print it.
fn random_salt(world: &mut World<'_>) -> Vec<u8> {
    const LETTERS: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";
    let mut bytes = vec![0; 26];
    (world.random)(&mut bytes);
    bytes.iter().map(|byte| LETTERS[usize::from(byte % 32)]).collect()
}

/// Standard base64, with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    let digits = text.trim_end_matches('=');
    let padding = text.len() - digits.len();
    if padding > 2 || (padding > 0 && !text.len().is_multiple_of(4)) {
        return None;
    }
    from_base64(digits.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(argument: &str) -> Result<UserScramCredentialRecord, String> {
        let mut random = |bytes: &mut [u8]| bytes.fill(7);
        parse(
            argument,
            &mut World {
                now: 0,
                random: &mut random,
            },
        )
        .map_err(|error| error.0)
    }

    /// The expected values were computed by Apache Kafka.
    #[test]
    fn scram_credentials_are_the_same_as_those_computed_by_kafka() {
        let alice = read("SCRAM-SHA-256=[name=alice,salt=MWZqYW4zdnZpNGtsYndlZDN1amg1eWFibno=,password=alice-secret]");
        let alice = alice.expect("alice");
        assert_eq!(
            (alice.name.as_str(), alice.mechanism, alice.iterations),
            ("alice", 1, 4096)
        );
        assert_eq!(alice.stored_key[..4], [0xb2, 0x73, 0x41, 0x2d]);
        assert_eq!(alice.server_key[..4], [0x6b, 0x40, 0xbe, 0xfe]);
        let bob = read("SCRAM-SHA-512=[name=bob,iterations=8192,salt=\"N3E=\",saltedpassword=\"YCE=\"]").expect("bob");
        assert_eq!((bob.mechanism, bob.iterations, &bob.salt[..]), (2, 8192, &b"7q"[..]));
        assert_eq!(bob.stored_key[..4], [0x71, 0x76, 0xa3, 0x49]);
        assert_eq!(bob.server_key[..4], [0x4c, 0x61, 0x7c, 0x0e]);
        assert_eq!(
            read("SCRAM-SHA-256=[name=a,password=b]")
                .expect("random salt")
                .salt
                .len(),
            26
        );
    }

    #[test]
    fn invalid_scram_arguments_are_rejected_with_the_error_messages_of_kafka() {
        for (argument, said) in [
            ("SCRAM", "Failed to find equals sign in SCRAM argument 'SCRAM'"),
            ("MD5=[]", "The add-scram mechanism MD5 is not supported."),
            ("SCRAM-SHA-256=name", "Expected configuration string to start with ["),
            ("SCRAM-SHA-256=[name=a", "Expected configuration string to end with ]"),
            ("SCRAM-SHA-256=[name]", "No equals sign found in SCRAM component: name"),
            ("SCRAM-SHA-256=[password=a]", "You must supply 'name' to add-scram"),
            (
                "SCRAM-SHA-256=[name=a]",
                "You must supply one of 'password' or 'saltedpassword' to add-scram",
            ),
            (
                "SCRAM-SHA-256=[name=a,saltedpassword=YCE=]",
                "You must supply 'salt' with 'saltedpassword' to add-scram",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=b,salt=%]",
                "Failed to decode given salt: %",
            ),
            (
                "SCRAM-SHA-256=[name=a,salt=YCE=,saltedpassword=Y]",
                "Failed to decode given saltedPassword: Y",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=b,iterations=x]",
                "Failed to parse iterations count: x",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=b,iterations=4095]",
                "The 'iterations' value must be >= 4096 for add-scram using SCRAM_SHA_256",
            ),
            (
                "SCRAM-SHA-512=[name=a,password=b,iterations=16385]",
                "The 'iterations' value must be <= 16384 for add-scram using SCRAM_SHA_512",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=b,c=d]",
                "Unknown SCRAM configurations: c",
            ),
        ] {
            assert_eq!(read(argument).map(|_| ()), Err(said.to_owned()));
        }
    }
}
