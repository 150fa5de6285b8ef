//! The requests and responses of the page, and the check that protects it from foreign web pages.

use ottla_http::server as http_server;
use ottla_text::percent::decode_leniently;
use std::net::IpAddr;

/// The methods that are served. The response to HEAD has no body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    Head,
    Post,
}

/// A client's request. It may contain a password, so it has no `Debug`.
pub struct Request {
    pub method: Method,
    pub path: String,
    /// Names and values of the query string.
    pub query: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The address of the client.
    pub peer: IpAddr,
    /// The token in `Authorization: Bearer TOKEN`.
    pub token: Option<String>,
    /// Whether another web site may have made the browser send this request.
    pub is_cross_site: bool,
    /// Whether a proxy says that it has forwarded this request.
    pub is_forwarded: bool,
}

impl Request {
    /// The value of a parameter in the query string. If it is repeated, the first one counts.
    pub fn value(&self, name: &str) -> Option<&str> {
        let found = self.query.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// Like the server's response. It is a type of this crate, so that `?` can convert errors of the Kafka client to it.
pub struct Response {
    pub status: u16,
    /// The value of the `Content-Type` header.
    pub kind: &'static str,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(status: u16, text: impl Into<String>) -> Response {
        let http_server::Response { status, kind, body } = http_server::Response::text(status, text);
        Response { status, kind, body }
    }
}

/// The node lets only the methods of `Method` through.
pub fn decode(request: http_server::Request) -> Request {
    let method = match request.method.as_str() {
        "POST" => Method::Post,
        "HEAD" => Method::Head,
        _ => Method::Get,
    };
    let pairs = request.query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let authorization = request.header("authorization");
    Request {
        method,
        path: decode_leniently(&request.path),
        query: pairs
            .map(|(name, value)| (decode_leniently(name), decode_leniently(value)))
            .collect(),
        peer: request.peer,
        token: authorization.and_then(|text| Some(text.strip_prefix("Bearer ")?.to_owned())),
        is_cross_site: is_cross_site(&request, method),
        is_forwarded: FORWARDING.iter().any(|name| request.header(name).is_some()),
        body: request.body,
    }
}

/// Headers that proxies add.
const FORWARDING: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

/// Protects against cross-site request forgery, in two independent ways. Browsers say where a request comes from.
/// And they send JSON to another site only if it agrees in a preflight request, which this server refuses.
fn is_cross_site(request: &http_server::Request, method: Method) -> bool {
    let is_foreign = match (request.header("sec-fetch-site"), request.header("origin")) {
        // `none` means that the user has typed the address.
        (Some(site), _) => !["same-origin", "none"].contains(&site),
        (None, Some(origin)) => {
            let (_, from) = origin.split_once("://").unwrap_or_default();
            !request
                .header("host")
                .is_some_and(|host| host.eq_ignore_ascii_case(from))
        }
        (None, None) => false,
    };
    let kind = request.header("content-type").unwrap_or_default();
    let is_json = kind.split(';').next() == Some("application/json");
    is_foreign || (method == Method::Post && !is_json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_and_query_of_an_http_request_are_decoded() {
        let target = "/api/x%2Fy?topic=a+b%C3%BC&last&z=%zz";
        let request = decode(http_server::Request::new("GET", target, [127, 0, 0, 1].into()));
        assert_eq!(request.path, "/api/x/y");
        assert_eq!(request.value("topic"), Some("a b\u{fc}"));
        assert_eq!(
            (request.value("last"), request.value("z"), request.value("q")),
            (Some(""), Some("%zz"), None)
        );
    }
}
