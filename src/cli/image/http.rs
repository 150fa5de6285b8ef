//! Parses HTTP requests for the admin API.
//!
//! The body is found by `Content-Length` alone. Chunked bodies are not supported.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// Requests with more headers are invalid.
const MAX_HEADERS: usize = 64;

/// An HTTP request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// The path without its query string and without slashes at the end.
    pub path: &'a str,
    /// Name and password from the `Authorization` header.
    pub login: Option<(String, String)>,
    pub body: &'a [u8],
}

/// Result of parsing the bytes that have arrived so far.
pub enum ParseProgress<'a> {
    Whole(HttpRequest<'a>),
    /// The request is not complete yet.
    Part,
    /// The bytes are not a valid HTTP request.
    Nonsense,
}

/// Parses a request from its first byte. After `ParseProgress::Part`, call this again with all bytes that have arrived
/// so far.
pub fn read(bytes: &[u8]) -> ParseProgress<'_> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Request::new(&mut headers);
    let length = match head.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) => return ParseProgress::Part,
        Err(_) => return ParseProgress::Nonsense,
    };
    let (Some(method), Some(target)) = (head.method, head.path) else {
        return ParseProgress::Nonsense;
    };
    let header = |name: &str| {
        let mut named = head.headers.iter();
        let found = named.find(|header| header.name.eq_ignore_ascii_case(name))?;
        // A value that is not UTF-8 counts as empty: it is neither a number nor a login.
        Some(std::str::from_utf8(found.value).unwrap_or_default().trim())
    };
    let expected = header("content-length").map_or(Some(0), |text| text.parse().ok());
    let (Some(expected), Some(rest)) = (expected, bytes.get(length..)) else {
        return ParseProgress::Nonsense;
    };
    match rest.get(..expected) {
        Some(body) => ParseProgress::Whole(HttpRequest {
            method,
            path: target.split('?').next().unwrap_or_default().trim_end_matches('/'),
            login: header("authorization").and_then(login),
            body,
        }),
        None => ParseProgress::Part,
    }
}

/// Reads an `Authorization` header: `Basic`, then `NAME:PASSWORD` in base64.
fn login(text: &str) -> Option<(String, String)> {
    let (scheme, text) = text.split_once(' ')?;
    let bytes = BASE64_STANDARD.decode(text.trim()).ok()?;
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_request_is_complete_once_its_body_has_arrived() {
        let text = b"POST /v1/security/users/?x HTTP/1.1\r\nHost: a\r\ncontent-length: 4\r\nAuthorization: Basic YTpiOmM=\r\n\r\n{  }";
        for length in 0..text.len() {
            assert!(matches!(read(&text[..length]), ParseProgress::Part), "{length}");
        }
        let ParseProgress::Whole(question) = read(text) else {
            panic!("not whole");
        };
        let (method, path, body) = ("POST", "/v1/security/users", &b"{  }"[..]);
        let login = Some(("a".to_owned(), "b:c".to_owned()));
        assert_eq!(
            question,
            HttpRequest {
                method,
                path,
                login,
                body
            }
        );
    }

    #[test]
    fn input_that_is_not_http_is_refused_at_once() {
        for text in [
            &b"\x16\x03\x01\x02"[..],
            b"\xff",
            b"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
            b"POST / HTTP/1.1\r\nContent-Length: 99999999999999999999999\r\n\r\n",
        ] {
            assert!(matches!(read(text), ParseProgress::Nonsense), "{text:?}");
        }
        // The announced length must not decide an allocation.
        let endless = format!("POST / HTTP/1.1\r\nContent-Length: {}\r\n\r\n", usize::MAX);
        assert!(matches!(read(endless.as_bytes()), ParseProgress::Part));
    }

    #[test]
    fn only_valid_basic_authentication_is_accepted() {
        for text in ["", "Basic", "Basic YQ==", "Basic /w==", "Basic %", "Bearer YTpi"] {
            assert_eq!(login(text), None, "{text}");
        }
    }
}
