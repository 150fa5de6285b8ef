//! PLAIN (RFC 4616): authorization id, NUL, user, NUL, password.

use crate::auth::sasl::{Denied, Proven, Step, Users};

/// The client's only message. It has no authorization id.
pub fn token(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

/// Checks the client's message on the server. An authorization id is accepted only if it is the user's own name.
pub fn verify(users: &dyn Users, token: &[u8]) -> Result<Step, Denied> {
    let text = String::from_utf8_lossy(token);
    let parts: Vec<&str> = text.split('\0').take(4).collect();
    let [wanted, user, password] = parts[..] else {
        let got = parts.len();
        return Err(Denied::Told(format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {got}"
        )));
    };
    if user.is_empty() {
        return Err(Denied::Told("Authentication failed: username not specified".to_owned()));
    }
    if password.is_empty() {
        return Err(Denied::Told("Authentication failed: password not specified".to_owned()));
    }
    if !users.has_password(user, password) {
        return Err(Denied::Told(
            "Authentication failed: Invalid username or password".to_owned(),
        ));
    }
    if !wanted.is_empty() && wanted != user {
        return Err(Denied::Told(
            "Authentication failed: Client requested an authorization id that is different from username".to_owned(),
        ));
    }
    let proven = Proven {
        user: user.to_owned(),
        until: None,
        by_token: false,
    };
    Ok(Step::Done(Vec::new(), proven))
}
