//! Monitoring on top of `ottla_http::server`: the checks that protect it from foreign web pages, and the limits
//! that keep expensive requests from delaying a health probe.

use ottla_http::server as http_server;
use ottla_http::server::{ForeignHost, Handler, Options, ResponseFuture, Server};
use ottla_system::TcpListener;
use ottla_text::percent::decode_leniently;
use ottla_tls::ListenerAccess;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

/// Maximum number of requests that are handled at once, except logins, `/health` and `/metrics`. All other
/// connections only send or receive, and can be closed to make room.
const MAX_ANSWERED: usize = 16;
/// The same for `/metrics`. It has its own limit, because requests of the page may wait for brokers that hang.
const MAX_SCRAPES: usize = 4;
/// The same for logins, so that someone who guesses passwords does not lock out the viewers that are logged in.
const MAX_LOGINS: usize = 8;
/// Maximum size of the body of a POST request.
/// The cursor of a search takes about 40 bytes for each partition.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Maximum size of the headers. It is large because browsers send the cookies of all programs that ever ran on the same
/// host.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// The security policy is a second defence against records that contain HTML: the browser runs only the page's own
/// script files, and refuses to parse strings as HTML. It also keeps other sites from showing the page in a frame,
/// where they could trick the viewer into a click.
const RESPONSE_HEADERS: &[(&str, &str)] = &[
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
];

pub const HEALTH: &str = "/health";
pub const READY: &str = "/ready";
pub const LOGIN: &str = "/api/login";
pub const METRICS: &str = "/metrics";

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

/// Handles the requests.
pub trait Site: Send + Sync + 'static {
    /// The configured names by which clients may call this node.
    fn hosts(&self) -> Vec<String>;

    /// Creates the response to a request that has passed all checks. For HEAD, the server leaves out the body.
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send;
}

/// Serves until `stop` changes.
pub async fn serve(socket: Arc<TcpListener>, tls: ListenerAccess, site: impl Site, mut stop: watch::Receiver<bool>) {
    let options = Options {
        headers: RESPONSE_HEADERS,
        tls: Box::new(move || tls.security()),
        ..Options::new(MAX_HEAD_BYTES, MAX_BODY_BYTES)
    };
    let handler = GuardedSite {
        site,
        scrapes: Semaphore::new(MAX_SCRAPES),
        logins: Semaphore::new(MAX_LOGINS),
        others: Semaphore::new(MAX_ANSWERED),
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        () = http_server::serve(socket, options, Box::new(handler)) => {}
    }
}

/// A site behind the check of the host name, and the limits for requests that are handled at the same time.
struct GuardedSite<S> {
    site: S,
    scrapes: Semaphore,
    logins: Semaphore,
    others: Semaphore,
}

impl<S: Site> Handler for GuardedSite<S> {
    fn handle<'a>(&'a self, request: http_server::Request, server: &'a Server) -> ResponseFuture<'a> {
        Box::pin(async move {
            let host_check = check_host(&request, &self.site.hosts());
            let Some(request) = decode(request) else {
                return Ok(http_server::Response::text(405, "only GET, HEAD and POST\n"));
            };
            if let Err(foreign) = host_check {
                return Ok(http_server::Response::text(403, format!("{foreign}\n")));
            }
            // A health probe does not wait for other requests.
            let _permit = match request.path.as_str() {
                HEALTH | READY => None,
                METRICS => Some(server.acquire(&self.scrapes).await?),
                LOGIN => Some(server.acquire(&self.logins).await?),
                _ => Some(server.acquire(&self.others).await?),
            };
            let Response { status, kind, body } = self.site.answer(request).await;
            Ok(http_server::Response { status, kind, body })
        })
    }
}

/// Probes and Prometheus on other machines may use any name for `/health` and `/metrics`, but browsers may not.
fn check_host(request: &http_server::Request, allowed: &[String]) -> Result<(), ForeignHost> {
    // Browsers always send this header, and scripts cannot remove it.
    let is_browser = request.header("accept-language").is_some();
    let is_probe = !is_browser && !request.is_local && [HEALTH, READY, METRICS].contains(&request.path.as_str());
    if is_probe { Ok(()) } else { request.check_host(allowed) }
}

/// Returns `None` for a method that is not served.
fn decode(request: http_server::Request) -> Option<Request> {
    let method = match request.method.as_str() {
        "GET" => Method::Get,
        "HEAD" => Method::Head,
        "POST" => Method::Post,
        _ => return None,
    };
    let pairs = request.query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let authorization = request.header("authorization");
    Some(Request {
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
    })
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

    fn get(path: &str, query: &str, headers: &[(&str, &str)]) -> http_server::Request {
        http_server::Request {
            method: "GET".to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            headers: headers
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            body: Vec::new(),
            peer: [127, 0, 0, 1].into(),
            is_local: false,
            certified_user: None,
        }
    }

    #[test]
    fn the_path_and_query_of_an_http_request_are_decoded() {
        let request = decode(get("/api/x%2Fy", "topic=a+b%C3%BC&last&z=%zz", &[])).unwrap();
        assert_eq!(request.path, "/api/x/y");
        assert_eq!(request.value("topic"), Some("a b\u{fc}"));
        assert_eq!(
            (request.value("last"), request.value("z"), request.value("q")),
            (Some(""), Some("%zz"), None)
        );
    }

    #[test]
    fn dns_rebinding_does_not_give_web_pages_access_to_the_cluster() {
        for (host, path, is_local, may) in [
            ("localhost:8080", "/api/messages", true, true),
            ("127.0.0.1", "/api/messages", true, true),
            ("[::1]:80", "/", true, true),
            ("evil.example:8080", "/metrics", true, false),
            ("10.0.0.1:8080", "/api/messages", false, true),
            ("evil.example:8080", "/api/messages", false, false),
            ("evil.example", "/", false, false),
            ("evil.example", "/metrics", false, true),
            ("Own.example.:8080", "/api/messages", false, true),
            ("own.example", "/metrics", true, true),
            ("neighbour", "/", false, true),
            ("neighbour", "/", true, true),
        ] {
            let mut request = get(path, "", &[("host", host)]);
            request.is_local = is_local;
            let answered = check_host(&request, &["own.example".into()]).is_ok();
            assert_eq!(answered, may, "{host} {path}");
        }
        let of_browser = get("/metrics", "", &[("host", "evil.example"), ("accept-language", "en")]);
        assert!(check_host(&of_browser, &[]).is_err());
    }
}
