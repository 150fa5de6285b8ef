//! Monitoring on top of `ottla_http::server`: the checks that protect it from foreign web pages, and the limits
//! that keep expensive requests from delaying a health probe.

use crate::monitoring::exposition::response_memory;
use ottla_client::hosting::page::LOGIN;
use ottla_http::server::{self, ForeignHost, Handler, Options, Request, Response, ResponseFuture, Server};
use ottla_system::TcpListener;
use ottla_text::percent::decode_leniently;
use ottla_tls::ListenerAccess;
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
pub const METRICS: &str = "/metrics";

/// Handles the requests.
pub trait Site: Send + Sync + 'static {
    /// The configured names by which clients may call this node.
    fn hosts(&self) -> Vec<String>;

    /// Creates the response to a request that has passed all checks. For HEAD, the server leaves out the body.
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send;
}

/// Serves until `stop` changes.
pub async fn serve(socket: Arc<TcpListener>, tls: ListenerAccess, site: impl Site, mut stop: watch::Receiver<bool>) {
    let mut options = Options {
        headers: RESPONSE_HEADERS,
        tls: Box::new(move || tls.security()),
        // The startup probe of the Helm chart uses BusyBox's wget, whose TLS is too old for rustls.
        plain_probe_path: Some(READY),
        ..Options::new(MAX_HEAD_BYTES, MAX_BODY_BYTES)
    };
    options.limits.body_memory = response_memory();
    let handler = GuardedSite {
        site,
        scrapes: Semaphore::new(MAX_SCRAPES),
        logins: Semaphore::new(MAX_LOGINS),
        others: Semaphore::new(MAX_ANSWERED),
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        () = server::serve(socket, options, Box::new(handler)) => {}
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
    fn handle<'a>(&'a self, request: Request, server: &'a Server) -> ResponseFuture<'a> {
        Box::pin(async move {
            if !["GET", "HEAD", "POST"].contains(&request.method.as_str()) {
                return Ok(Response::text(405, "only GET, HEAD and POST\n"));
            }
            if let Err(foreign) = check_host(&request, &self.site.hosts()) {
                return Ok(Response::text(403, format!("{foreign}\n")));
            }
            // A health probe does not wait for other requests.
            let _permit = match decode_leniently(&request.path).as_str() {
                HEALTH | READY => None,
                METRICS => Some(server.acquire(&self.scrapes).await?),
                LOGIN => Some(server.acquire(&self.logins).await?),
                _ => Some(server.acquire(&self.others).await?),
            };
            Ok(self.site.answer(request).await)
        })
    }
}

/// Probes and Prometheus on other machines may use any name for `/health` and `/metrics`, but browsers may not.
fn check_host(request: &Request, allowed: &[String]) -> Result<(), ForeignHost> {
    // Browsers always send this header, and scripts cannot remove it.
    let is_browser = request.header("accept-language").is_some();
    let is_probe = !is_browser && !request.is_local && [HEALTH, READY, METRICS].contains(&request.path.as_str());
    if is_probe { Ok(()) } else { request.check_host(allowed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str, headers: &[(&str, &str)]) -> Request {
        Request {
            headers: Vec::from_iter(headers.iter().map(|&(name, value)| (name.into(), value.into()))),
            is_local: false,
            ..Request::new("GET", path, [127, 0, 0, 1].into())
        }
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
            let mut request = get(path, &[("host", host)]);
            request.is_local = is_local;
            let answered = check_host(&request, &["own.example".into()]).is_ok();
            assert_eq!(answered, may, "{host} {path}");
        }
        let of_browser = get("/metrics", &[("host", "evil.example"), ("accept-language", "en")]);
        assert!(check_host(&of_browser, &[]).is_err());
    }
}
