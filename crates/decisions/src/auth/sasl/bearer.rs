//! OAUTHBEARER (RFC 7628): the client authenticates with a token from its identity provider.
//!
//! A login with a valid token takes one message. For an invalid one, the server sends an error as JSON, the client
//! confirms it with a single separator, and only then does the login fail.

use crate::auth::sasl::{Denied, Step, Users};
use ottla_config::ConfigError;
use std::collections::BTreeMap;

/// The byte 0x01, which ends each part of the client's message (`kvsep` in RFC 7628).
const SEPARATOR: char = '\u{1}';
/// The client's answer to an error message of the server.
const SEEN: &[u8] = b"\x01";

/// The server's error message. It is the only challenge that this mechanism sends.
pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// The server's side of an OAUTHBEARER login.
#[derive(Default)]
pub struct Server {
    /// The reason for a refusal that was sent to the client. The login ends when the client has confirmed it.
    refused: Option<&'static str>,
}

impl Server {
    pub fn step(&mut self, users: &dyn Users, message: &[u8]) -> Result<Step, Denied> {
        if let Some(refused) = self.refused.take().filter(|_| message == SEEN) {
            return Err(Denied::Told(refused.to_owned()));
        }
        let shown = ClientFirstMessage::read(message).map_err(Denied::Hidden)?;
        let Some(proven) = users.has_token(shown.token) else {
            self.refused = Some(INVALID_TOKEN);
            return Ok(Step::Ask(INVALID_TOKEN.into()));
        };
        if !shown.wanted.is_empty() && shown.wanted != proven.user {
            return Err(Denied::Told(format!(
                "Authentication failed: Client requested an authorization id ({}) that is different from the token's \
                 principal name ({})",
                shown.wanted, proven.user
            )));
        }
        Ok(Step::Done(Vec::new(), proven))
    }
}

/// The client's first message.
pub fn message(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let extensions = extensions
        .iter()
        .map(|(key, value)| format!("{key}={value}{SEPARATOR}"));
    let extensions: String = extensions.collect();
    format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}{extensions}{SEPARATOR}").into_bytes()
}

/// Extensions from the options of a JAAS login. The client sends them together with its token.
pub fn extensions(options: &BTreeMap<String, String>) -> Result<Vec<(String, String)>, ConfigError> {
    let mut found = Vec::new();
    for (option, value) in options {
        let prefixes = ["extension_", "unsecuredLoginExtension_"];
        let Some(key) = prefixes.iter().find_map(|prefix| option.strip_prefix(prefix)) else {
            continue;
        };
        if key == "auth" || !is_pair(&(key, value)) {
            return Err(ConfigError::Invalid(format!("{option} is not a valid SASL extension")));
        }
        found.push((key.to_owned(), value.clone()));
    }
    Ok(found)
}

/// The client's answer to a server message. The server only sends a reason if it has refused the token.
pub fn answer(reason: &[u8]) -> Option<Vec<u8>> {
    (!reason.is_empty()).then(|| SEEN.to_vec())
}

/// The parts of the client's first message that the server uses.
struct ClientFirstMessage<'a> {
    /// Authorization id that the client asks for.
    wanted: &'a str,
    token: &'a str,
}

impl<'a> ClientFirstMessage<'a> {
    /// Parses `n,a=WANTED,` and pairs `KEY=VALUE`. Each part ends with a separator, and the message ends with another
    /// one.
    fn read(message: &'a [u8]) -> Result<ClientFirstMessage<'a>, &'static str> {
        const MALFORMED: &str = "Invalid OAUTHBEARER client first message";
        let text = std::str::from_utf8(message).map_err(|_| MALFORMED)?;
        let (head, pairs) = text.split_once(SEPARATOR).ok_or(MALFORMED)?;
        let pairs = pairs.strip_suffix(SEPARATOR).ok_or(MALFORMED)?;
        let wanted = head.strip_prefix("n,").and_then(|head| head.strip_suffix(','));
        let wanted = match wanted.ok_or(MALFORMED)? {
            "" => "",
            wanted => wanted
                .strip_prefix("a=")
                .filter(|name| is_name(name))
                .ok_or(MALFORMED)?,
        };
        let mut auth = None;
        for pair in pairs.split_terminator(SEPARATOR) {
            let (key, value) = pair.split_once('=').filter(is_pair).ok_or(MALFORMED)?;
            if key == "auth" {
                auth = Some(value);
            }
        }
        if !pairs.is_empty() && !pairs.ends_with(SEPARATOR) {
            return Err(MALFORMED);
        }
        let auth = auth.ok_or("Invalid OAUTHBEARER client first message: 'auth' not specified")?;
        let (scheme, token) = auth.split_once(' ').unwrap_or_default();
        let token = token.trim_start_matches(' ');
        if !scheme.eq_ignore_ascii_case("bearer") || !is_token(token) {
            return Err("Invalid OAUTHBEARER client first message: invalid 'auth' format");
        }
        Ok(ClientFirstMessage { wanted, token })
    }
}

/// A comma and an equals sign are written `=2C` and `=3D`.
fn is_name(name: &str) -> bool {
    let rest = name.replace("=2C", "a").replace("=3D", "a");
    !rest.is_empty() && rest.chars().all(|letter| letter.is_ascii() && !"\0,=".contains(letter))
}

/// Whether key and value consist only of the characters that RFC 7628 allows.
fn is_pair((key, value): &(&str, &str)) -> bool {
    let is_key = !key.is_empty() && key.chars().all(|letter| letter.is_ascii_alphabetic());
    let is_of_value = |letter: char| letter.is_ascii_graphic() || " \t\r\n".contains(letter);
    is_key && !value.is_empty() && value.chars().all(is_of_value)
}

/// Whether the text has the syntax of a bearer token (`b64token` in RFC 6750).
fn is_token(token: &str) -> bool {
    let letters = token.trim_end_matches('=');
    let is_of_token = |letter: char| letter.is_ascii_alphanumeric() || "-_~+/.".contains(letter);
    !letters.is_empty() && letters.chars().all(is_of_token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::sasl::{Proven, Token};
    use crate::auth::scram;
    use crate::metadata::ScramCredential;

    /// Accepts each token as the name of its user.
    struct Trusting;

    impl Users for Trusting {
        fn has_password(&self, _: &str, _: &str) -> bool {
            false
        }

        fn scram(&self, _: &str, _: scram::Mechanism) -> Option<ScramCredential> {
            None
        }

        fn token(&self, _: &str, _: scram::Mechanism) -> Option<Token> {
            None
        }

        fn has_token(&self, token: &str) -> Option<Proven> {
            (token != "bad").then(|| Proven {
                user: token.to_owned(),
                until: Some(1),
                by_token: false,
            })
        }
    }

    fn step(message: &str) -> Result<Step, Denied> {
        Server::default().step(&Trusting, message.as_bytes())
    }

    #[test]
    fn oauthbearer_clients_get_the_user_name_in_their_token() {
        for message in [
            "n,,\x01auth=Bearer ann\x01\x01",
            "n,a=ann,\x01auth=bearer  ann\x01\x01",
            "n,,\x01trace=a b\x01auth=Bearer ann\x01\x01",
        ] {
            assert!(
                matches!(step(message), Ok(Step::Done(_, proven)) if proven.user == "ann"),
                "{message:?}"
            );
        }
        assert!(matches!(
            step("n,a=bob,\x01auth=Bearer ann\x01\x01"),
            Err(Denied::Told(_))
        ));
    }

    #[test]
    fn clients_are_told_about_invalid_tokens_and_can_try_another() {
        let mut server = Server::default();
        let mut step = |message: &str| server.step(&Trusting, message.as_bytes());
        let refused = "{\"status\":\"invalid_token\"}";
        assert_eq!(step("n,,\x01auth=Bearer bad\x01\x01"), Ok(Step::Ask(refused.into())));
        assert_eq!(step("\x01"), Err(Denied::Told(refused.to_owned())));
        assert!(matches!(step("\x01"), Err(Denied::Hidden(_))));
        assert!(matches!(step("n,,\x01auth=Bearer ann\x01\x01"), Ok(Step::Done(..))));
    }

    #[test]
    fn malformed_oauthbearer_messages_are_refused() {
        for message in [
            "",
            "n,,",
            "n,,\x01",
            "n,,\x01\x01",
            "y,,\x01auth=Bearer ann\x01\x01",
            "n,ann,\x01auth=Bearer ann\x01\x01",
            "n,a=,\x01auth=Bearer ann\x01\x01",
            "n,a=a=b,\x01auth=Bearer ann\x01\x01",
            "n,,\x01auth=Bearer ann\x01",
            "n,,\x01auth=Bearer ann",
            "n,,\x01auth=Bearer\x01\x01",
            "n,,\x01auth=Basic ann\x01\x01",
            "n,,\x01auth=Bearer a b\x01\x01",
            "n,,\x01=Bearer ann\x01\x01",
            "n,,\x01a1=b\x01auth=Bearer ann\x01\x01",
        ] {
            assert!(matches!(step(message), Err(Denied::Hidden(_))), "{message:?}");
        }
    }
}
