//! A small HTTP server for monitoring: one request per connection.
//!
//! It has no TLS and no keep-alive. Its limits have one aim: a health probe must get its response
//! even while other clients hold connections open or ask for expensive pages.

use ottla_base::percent::decode_leniently;
use ottla_base::system;
use ottla_base::system::{TcpListener, TcpStream};
use rustix::process::{Resource, getrlimit};
use std::borrow::Cow;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{sleep, timeout};

/// Maximum number of connections that have sent nothing yet; more wait in the system's queue. They take hardly any memory.
const MAX_SILENT: u64 = 1_024;
/// Maximum number of connections whose request is being read or answered.
const MAX_CONNECTIONS: usize = 64;
/// Maximum number of requests that are handled at once, except logins, `/health` and `/metrics`. All other
/// connections only send or receive, and can be closed to make room.
const MAX_ANSWERED: usize = 16;
/// The same for `/metrics`. It has its own limit, because requests of the page may wait for brokers that hang.
const MAX_SCRAPES: usize = 4;
/// The same for logins, so that someone who guesses passwords does not lock out the viewers that are logged in.
const MAX_LOGINS: usize = 8;
/// Maximum size of the body of a POST request.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Maximum size of the headers. It is large because browsers send the cookies of all programs that ever ran on the same
/// host.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 64;
/// Time limit for a whole request and its response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for sending a request, and for waiting to be handled, while all connections are in use. A health probe sends
/// its request as soon as it connects, and never waits. Even with thousands of other clients per second, there is room for it.
const BUSY_REQUEST_TIMEOUT: Duration = Duration::from_millis(10);
/// Time limit for reading the next piece of a response while all connections are in use.
const BUSY_WRITE_TIMEOUT: Duration = Duration::from_millis(250);
/// Responses are sent in pieces of this size.
const PIECE: usize = 64 << 10;
/// Pause after a failed accept.
const PAUSE: Duration = Duration::from_millis(20);

pub const HEALTH: &str = "/health";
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
    /// Whether it has a header that browsers always send, and that scripts cannot remove.
    is_of_browser: bool,
    /// Host name in the request; `None` for an IP address or `localhost`.
    host_name: Option<String>,
}

impl Request {
    /// Protects against DNS rebinding: a foreign web page can let its own host name resolve to this node, and the
    /// browser then allows it to read the response. So a request must name this node by an IP address, by `localhost`,
    /// or by one of its own names.
    ///
    /// On addresses other than loopback, names without a dot are accepted, too, because only the local network can define
    /// those. There, probes and Prometheus may use any name for `/health` and `/metrics`, but browsers may not.
    fn may_be_answered(&self, is_local: bool, is_own: impl Fn(&str) -> bool) -> bool {
        let is_probe = !self.is_of_browser && [HEALTH, METRICS].contains(&self.path.as_str());
        match &self.host_name {
            None => true,
            Some(name) if is_own(name) => true,
            Some(name) => !is_local && (!name.contains('.') || is_probe),
        }
    }

    /// The value of a parameter in the query string. If it is repeated, the first one counts.
    pub fn value(&self, name: &str) -> Option<&str> {
        let found = self.query.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// A response with its content type.
pub struct Response {
    pub status: u16,
    /// The value of the `Content-Type` header.
    pub kind: &'static str,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(status: u16, text: impl Into<String>) -> Response {
        Response {
            status,
            kind: "text/plain; charset=utf-8",
            body: text.into().into_bytes(),
        }
    }
}

/// Handles the requests.
pub trait Site: Clone + Send + Sync + 'static {
    /// Whether this is an advertised host name of this node.
    fn is_called(&self, name: &str) -> bool;

    /// Creates the response to a request that has passed all checks. For HEAD, the server leaves out the body.
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send;
}

/// Limits for open connections, and for requests that are handled at the same time.
struct Places {
    silent: Arc<Semaphore>,
    /// Time limit for the first byte while all of `silent` are in use.
    start_timeout: Duration,
    connections: Semaphore,
    turns: Semaphore,
    scrapes: Semaphore,
    logins: Semaphore,
}

/// Serves until `stop` changes. Each connection gets one response and is closed.
pub async fn serve(socket: Arc<TcpListener>, site: impl Site, mut stop: watch::Receiver<bool>) {
    let open_files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let silent = (open_files / 32).clamp(16, MAX_SILENT) as usize;
    let places = Arc::new(Places {
        silent: Arc::new(Semaphore::new(silent)),
        // With more places, each connection gets more time, and the system's queue still moves just as fast.
        start_timeout: BUSY_REQUEST_TIMEOUT * silent.div_ceil(MAX_CONNECTIONS) as u32,
        connections: Semaphore::new(MAX_CONNECTIONS),
        turns: Semaphore::new(MAX_ANSWERED),
        scrapes: Semaphore::new(MAX_SCRAPES),
        logins: Semaphore::new(MAX_LOGINS),
    });
    loop {
        // The semaphore is never closed.
        let Ok(place) = places.silent.clone().acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            _ = stop.wait_for(|stopping| *stopping) => return,
        };
        let Ok((mut stream, peer)) = accepted else {
            sleep(PAUSE).await;
            continue;
        };
        let (site, places) = (site.clone(), places.clone());
        system::spawn(async move {
            let serving = async {
                let first = unless_crowded(&places.silent, places.start_timeout, stream.read_u8()).await?;
                let _connection = places.connections.acquire().await;
                drop(place);
                Box::pin(exchange(stream, first, peer.ip().to_canonical(), &site, &places)).await
            };
            // An error means that the client has disconnected, so it can be ignored.
            let _ = timeout(TIMEOUT, serving).await;
        });
    }
}

/// Serves one connection: reads the request after its `first` byte, checks its host name, and writes the response.
async fn exchange(mut stream: TcpStream, first: u8, peer: IpAddr, site: &impl Site, places: &Places) -> io::Result<()> {
    let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    let is_local = stream.local_addr().is_ok_and(is_loopback);
    let mut is_head = false;
    let response = match unless_crowded(
        &places.connections,
        BUSY_REQUEST_TIMEOUT,
        read(&mut stream, first, peer),
    )
    .await?
    {
        Parsed::Request(request) if !request.may_be_answered(is_local, |name| site.is_called(name)) => {
            Response::text(403, "call this node by its address or by its advertised name\n")
        }
        Parsed::Request(request) => {
            is_head = request.method == Method::Head;
            // A health probe does not wait for other requests.
            let _turn = match request.path.as_str() {
                HEALTH => None,
                METRICS => Some(places.turn(&places.scrapes).await?),
                LOGIN => Some(places.turn(&places.logins).await?),
                _ => Some(places.turn(&places.turns).await?),
            };
            site.answer(request).await
        }
        Parsed::OtherMethod => Response::text(405, "only GET, HEAD and POST\n"),
        Parsed::TooLarge => Response::text(413, "The request is too large."),
        Parsed::Partial | Parsed::Nonsense => Response::text(400, "not understood\n"),
    };
    stream.write_all(&head_of(&response)).await?;
    let body = if is_head { &[][..] } else { &response.body };
    for piece in body.chunks(PIECE) {
        let writing = stream.write_all(piece);
        unless_crowded(&places.connections, BUSY_WRITE_TIMEOUT, writing).await?;
    }
    stream.shutdown().await
}

impl Places {
    /// Waits until another request may be handled.
    async fn turn<'a>(&self, turns: &'a Semaphore) -> io::Result<SemaphorePermit<'a>> {
        let turn = async { turns.acquire().await.map_err(io::Error::other) };
        unless_crowded(&self.connections, BUSY_REQUEST_TIMEOUT, turn).await
    }
}

/// Runs a step, but gives up if it takes longer than `time_limit` while all `places` are in use. Otherwise silent
/// clients could keep a health probe from getting its response.
async fn unless_crowded<T>(
    places: &Semaphore,
    time_limit: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut step = pin!(step);
    loop {
        match timeout(time_limit, &mut step).await {
            Ok(done) => return done,
            Err(_) if places.available_permits() == 0 => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {}
        }
    }
}

/// Reads until the request is complete or too large, or the client closes.
async fn read(stream: &mut TcpStream, first: u8, peer: IpAddr) -> io::Result<Parsed> {
    let mut bytes = vec![first];
    loop {
        let mut piece = [0; 4096];
        let length = stream.read(&mut piece).await?;
        bytes.extend_from_slice(piece.get(..length).unwrap_or_default());
        match parse(&bytes, peer) {
            Parsed::Partial if length > 0 => {}
            parsed => return Ok(parsed),
        }
    }
}

/// The status line and the headers. The security policy is a second defence against records that contain HTML: the
/// browser runs only the page's own script files, and refuses to parse strings as HTML. It also keeps other sites from
/// showing the page in a frame, where they could trick the viewer into a click.
fn head_of(response: &Response) -> Vec<u8> {
    let reason = match response.status {
        200 => "OK",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        413 => "Content Too Large",
        429 => "Too Many Requests",
        503 => "Service Unavailable",
        _ => "Error",
    };
    let (status, kind, length) = (response.status, response.kind, response.body.len());
    let policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                  base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
    format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nCache-Control: no-store\r\n\
         X-Content-Type-Options: nosniff\r\nContent-Security-Policy: {policy}\r\nConnection: close\r\n\r\n"
    )
    .into_bytes()
}

/// Result of parsing the bytes that have arrived so far.
enum Parsed {
    Request(Request),
    /// A request with a method that is not served.
    OtherMethod,
    /// The body is longer than `MAX_BODY_BYTES`.
    TooLarge,
    /// The request is not complete yet.
    Partial,
    Nonsense,
}

/// Parses a request. The result is `Partial` only while the bytes are within the limits for headers and body.
fn parse(bytes: &[u8], peer: IpAddr) -> Parsed {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let rest = match request.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => bytes.get(length..).unwrap_or_default(),
        Ok(httparse::Status::Partial) if bytes.len() < MAX_HEAD_BYTES => return Parsed::Partial,
        Ok(httparse::Status::Partial) | Err(_) => return Parsed::Nonsense,
    };
    let method = match request.method {
        Some("GET") => Method::Get,
        Some("HEAD") => Method::Head,
        Some("POST") => Method::Post,
        _ => return Parsed::OtherMethod,
    };
    let headers = Headers(request.headers);
    let body = match headers.get("content-length").map_or(Ok(0), |length| length.parse()) {
        Ok(length) if length > MAX_BODY_BYTES => return Parsed::TooLarge,
        Ok(length) => rest.get(..length),
        Err(_) => return Parsed::Nonsense,
    };
    let Some(body) = body else { return Parsed::Partial };
    let target = request.path.unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let authorization = headers.get("authorization");
    Parsed::Request(Request {
        method,
        path: decode_leniently(path),
        query: pairs
            .map(|(name, value)| (decode_leniently(name), decode_leniently(value)))
            .collect(),
        body: body.to_vec(),
        peer,
        token: authorization.and_then(|text| Some(text.strip_prefix("Bearer ")?.to_owned())),
        is_cross_site: headers.is_cross_site(method),
        is_forwarded: FORWARDING.iter().any(|name| headers.get(name).is_some()),
        is_of_browser: headers.get("accept-language").is_some(),
        host_name: headers.get("host").and_then(|host| host_name(&host)),
    })
}

/// Headers that proxies add.
const FORWARDING: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

struct Headers<'a>(&'a [httparse::Header<'a>]);

impl Headers<'_> {
    fn get(&self, name: &str) -> Option<Cow<'_, str>> {
        let found = self.0.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(found.value))
    }

    /// Protects against cross-site request forgery, in two independent ways. Browsers say where a request comes from.
    /// And they send JSON to another site only if it agrees in a preflight request, which this server refuses.
    fn is_cross_site(&self, method: Method) -> bool {
        let is_foreign = match (self.get("sec-fetch-site"), self.get("origin")) {
            // `none` means that the user has typed the address.
            (Some(site), _) => !["same-origin", "none"].contains(&&*site),
            (None, Some(origin)) => {
                let (_, from) = origin.split_once("://").unwrap_or_default();
                !self.get("host").is_some_and(|host| host.eq_ignore_ascii_case(from))
            }
            (None, None) => false,
        };
        let kind = self.get("content-type").unwrap_or_default();
        let is_json = kind.split(';').next() == Some("application/json");
        is_foreign || (method == Method::Post && !is_json)
    }
}

/// The name in a `Host` header, or `None` for an IP address or `localhost`. Those cannot be used for DNS rebinding.
fn host_name(host: &str) -> Option<String> {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let address = name.trim_matches(['[', ']']);
    let is_near = name.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok();
    (!is_near).then(|| name.trim_end_matches('.').to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn request(head: &str) -> Option<Request> {
        match parse(head.as_bytes(), PEER) {
            Parsed::Request(request) => Some(request),
            _ => None,
        }
    }

    #[test]
    fn the_path_and_query_of_an_http_request_are_decoded() {
        let request = request("GET /api/x%2Fy?topic=a+b%C3%BC&last&z=%zz HTTP/1.1\r\n\r\n").unwrap();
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
            ("neighbour", "/", true, false),
        ] {
            let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
            let answered = request(&head)
                .unwrap()
                .may_be_answered(is_local, |name| name == "own.example");
            assert_eq!(answered, may, "{host} {path}");
        }
        let of_browser = request("GET /metrics HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\n\r\n");
        assert!(!of_browser.unwrap().may_be_answered(false, |_| false));
    }

    #[test]
    fn incomplete_and_unsupported_http_requests_are_detected() {
        let parse = |bytes: &[u8]| parse(bytes, PEER);
        assert!(matches!(parse(b"PUT / HTTP/1.1\r\n\r\n"), Parsed::OtherMethod));
        let post = |length: &str| parse(format!("POST / HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{{}}").as_bytes());
        assert!(matches!(post("2"), Parsed::Request(request) if request.body == b"{}"));
        assert!(matches!(post("3"), Parsed::Partial));
        assert!(matches!(post("-1"), Parsed::Nonsense));
        assert!(matches!(post("99999999999"), Parsed::TooLarge));
        assert!(matches!(parse(b"GET / HTTP/1.1\r\n"), Parsed::Partial));
        assert!(matches!(parse(b"\0\0\0\x07\0\x12"), Parsed::Nonsense));
    }
}
