//! A client for Redpanda's admin API.
//!
//! It speaks as much HTTP/1.1 as `rpk` needs: one request per connection, and JSON in both directions.

use crate::cli::image::rpk::ready;
use crate::containers::redpanda;
use crate::containers::redpanda::Keys;
use crate::tools::exit::ToolExit;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::BytesMut;
use ottla_base::config::tls::client_security;
use ottla_base::config::voters::parse_address;
use ottla_base::json::Json;
use ottla_base::system;
use ottla_base::tls::Security;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for each host.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Size of one read.
const PIECE: usize = 4 << 10;
/// Longer responses are refused.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The admin API of a cluster, and how to reach it.
pub struct Administration {
    /// Addresses as `HOST:PORT` separated by commas, each with or without a scheme.
    hosts: String,
    security: Security,
    /// The `Authorization` header; empty without a login.
    login: String,
}

impl Administration {
    /// Takes addresses, TLS settings and login from the keys of `rpk`. `file` is the text of this node's configuration
    /// file, which has the certificate of the admin API on this machine.
    pub fn new(keys: &Keys, file: &str) -> Result<Administration, ToolExit> {
        let way = ready(redpanda::to_administration(keys, file))?;
        let login = keys.get("user").filter(|user| !user.is_empty()).map(|user| {
            let password = keys.get("pass").map_or("", String::as_str);
            let login = BASE64_STANDARD.encode(format!("{user}:{password}"));
            format!("Authorization: Basic {login}\r\n")
        });
        Ok(Administration {
            security: client_security(&way.properties).map_err(ToolExit::failed)?,
            hosts: way.servers,
            login: login.unwrap_or_default(),
        })
    }

    /// Sends a request to one host after the other, until one responds, and returns the body. A response with an error
    /// status is final: the next host is not tried.
    pub async fn ask(&self, method: &str, path: &str, body: &str) -> Result<Json, String> {
        let mut last = "no address is known".to_owned();
        for host in self.hosts.split(',').map(str::trim) {
            match timeout(TIMEOUT, self.ask_one(host, method, path, body)).await {
                Ok(Ok(answer)) => return answer.told(),
                Ok(Err(error)) => last = format!("{host}: {error}"),
                Err(_) => last = format!("{host} does not answer"),
            }
        }
        Err(last)
    }

    /// Sends the request to one host on a new connection. An address with `https://` does not turn TLS on by itself; it
    /// is refused unless the keys do.
    async fn ask_one(&self, host: &str, method: &str, path: &str, body: &str) -> io::Result<HttpResponse> {
        let (scheme, host) = host.split_once("://").unwrap_or(("", host));
        let wrong = |_| io::Error::other("this is no host:port");
        let address = parse_address(host).map_err(wrong)?;
        let port = u16::try_from(address.port).map_err(|_| io::Error::other("this is no port"))?;
        if scheme == "https" && matches!(self.security, Security::None) {
            return Err(io::Error::other("it is asked by TLS with -X admin.tls.enabled=true"));
        }
        let socket = system::connect(&address.host, port).await?;
        let stream = self.security.begin(socket, &address.host).await?;
        let (login, length) = (&self.login, body.len());
        let question = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\n{login}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        let mut left = question.as_bytes();
        while stream.send_some(&mut left, &mut &b""[..]).await? {}
        let mut answer = BytesMut::new();
        loop {
            answer.reserve(PIECE);
            let read = stream.receive(&mut answer, PIECE).await?;
            if let Some(answer) = HttpResponse::read(&answer, read == 0)? {
                return Ok(answer);
            }
            if read == 0 || answer.len() > MAX_RESPONSE_BYTES {
                return Err(io::Error::other("the answer is not whole"));
            }
        }
    }
}

/// The parts of an HTTP response that `rpk` looks at.
#[derive(Debug, PartialEq, Eq)]
struct HttpResponse {
    status: u16,
    body: String,
}

impl HttpResponse {
    /// Parses a response. Returns `None` if it is not complete yet. `is_all` means that the server has closed the
    /// connection, which ends a body without `Content-Length`.
    fn read(answer: &[u8], is_all: bool) -> io::Result<Option<HttpResponse>> {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut head = httparse::Response::new(&mut headers);
        let length = match head.parse(answer).map_err(io::Error::other)? {
            httparse::Status::Complete(length) => length,
            httparse::Status::Partial => return Ok(None),
        };
        let status = head.code.unwrap_or_default();
        let mut headers = head.headers.iter();
        let expected = headers.find(|header| header.name.eq_ignore_ascii_case("content-length"));
        let expected = expected.and_then(|header| std::str::from_utf8(header.value).ok()?.trim().parse::<usize>().ok());
        let rest = answer.get(length..).unwrap_or_default();
        let body = match expected {
            Some(expected) => rest.get(..expected),
            None => Some(rest).filter(|_| is_all),
        };
        Ok(body.map(|body| HttpResponse {
            status,
            body: String::from_utf8_lossy(body).into_owned(),
        }))
    }

    /// Returns the body if the status is 200. Otherwise returns an error with the `message` in the body.
    fn told(&self) -> Result<Json, String> {
        let told = Json::parse(&self.body);
        if self.status == 200 {
            // Some responses have no body if all is well.
            return Ok(told.unwrap_or(Json::of([])));
        }
        let reason = told
            .as_ref()
            .and_then(|told| told.field("message").ok()?.as_text().ok());
        let status = self.status;
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        Err(format!("the administration answers with status {status}{reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_response_is_read_once_it_is_complete() {
        let body = |answer, is_all| HttpResponse::read(answer, is_all).unwrap().map(|answer| answer.body);
        let text = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
        for length in 0..text.len() {
            assert_eq!(body(&text[..length], false), None, "{length}");
        }
        assert_eq!(body(text, false).as_deref(), Some("{}"));
        assert_eq!(body(b"HTTP/1.1 200 OK\r\n\r\nx", true).as_deref(), Some("x"));
        assert!(HttpResponse::read(b"\x15\x03\x01", true).is_err());
    }

    #[test]
    fn an_error_shows_the_reason_from_the_answer() {
        for (status, body, told) in [
            (200, "[]", Ok("[]")),
            (200, "", Ok("{}")),
            (401, "", Err("the administration answers with status 401")),
            (
                400,
                r#"{"message":"no","code":400}"#,
                Err("the administration answers with status 400: no"),
            ),
        ] {
            let body = body.to_owned();
            let read = HttpResponse { status, body }.told().map(|told| told.to_string());
            assert_eq!(read, told.map(str::to_owned).map_err(str::to_owned));
        }
    }
}
