//! The HTTP/1.1 server behind monitoring, the admin API and the schema registry. hyper speaks the protocol, and this
//! module sets the limits.
//!
//! The limits have one aim: a health probe must get its response even while other clients hold connections open or ask
//! for expensive pages. So slow clients are disconnected as soon as all connections are in use.
//!
//! There is no keep-alive. Idle connections would use up the limit, and the proxy of `ottla cluster` relies on a new
//! connection for each request to avoid brokers that have failed.

mod connection;
mod hosts;
#[cfg(test)]
mod tests;
mod transport;

pub use hosts::ForeignHost;

use ottla_system as system;
use ottla_system::TcpListener;
use ottla_tls::Security;
use rustix::process::{Resource, getrlimit};
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

/// Maximum number of connections that have sent nothing yet, and so take hardly any memory. More wait in the backlog.
const MAX_SILENT: u64 = 1_024;
/// The usual maximum number of connections whose request is being read or answered.
const MAX_CONNECTIONS: usize = 64;
/// The usual time limit for a whole request and its response.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// The usual `Limits::busy_timeout`. A health probe sends its request as soon as it connects, and never waits. So it
/// gets through among thousands of clients per second.
const BUSY_REQUEST_TIMEOUT: Duration = Duration::from_millis(10);
/// Pause after a failed accept, so that a lack of file descriptors does not become a busy loop.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(20);

/// The settings of one server.
pub struct Options {
    /// Maximum size of the request line and the headers. A larger request gets status 431.
    pub max_head_bytes: usize,
    /// Maximum size of a request's body. A larger request gets status 413.
    pub max_body_bytes: usize,
    /// Names and values of headers that are added to the responses.
    pub headers: &'static [(&'static str, &'static str)],
    /// Called for each connection, because certificates may be replaced.
    pub tls: Box<dyn Fn() -> Security + Send + Sync>,
    /// A path that clients on this machine may request without TLS, even if `tls` is on.
    pub plain_probe_path: Option<&'static str>,
    /// Time limit for a whole request and its response.
    pub timeout: Duration,
    pub limits: Limits,
}

/// What keeps some clients from using up a server.
#[derive(Clone, Copy)]
pub struct Limits {
    /// Maximum number of connections whose request is being read or answered.
    pub connections: usize,
    /// Time limit for sending a request, and for waiting to be handled, while all connections are in use.
    pub busy_timeout: Duration,
    /// Memory that the large bodies of all requests and responses may take together. Further ones get status 429.
    pub body_memory: usize,
    /// How much of a too large body is read and dropped. Many clients see the refusal only after they have sent all.
    pub discarded_bytes: usize,
}

impl Options {
    /// Plain HTTP, with the usual limits.
    pub fn new(max_head_bytes: usize, max_body_bytes: usize) -> Options {
        Options {
            max_head_bytes,
            max_body_bytes,
            headers: &[],
            tls: Box::new(|| Security::None),
            plain_probe_path: None,
            timeout: TIMEOUT,
            limits: Limits {
                connections: MAX_CONNECTIONS,
                busy_timeout: BUSY_REQUEST_TIMEOUT,
                body_memory: Semaphore::MAX_PERMITS,
                discarded_bytes: 0,
            },
        }
    }
}

/// A complete request. It may contain a password, so it has no `Debug`.
pub struct Request {
    pub method: String,
    /// Still percent-encoded.
    pub path: String,
    /// The text after `?`, still percent-encoded.
    pub query: String,
    /// Names in lower case, and their values. Invalid UTF-8 is replaced. If the target is a whole URL, its host is
    /// added as a further `host`.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The address of the client.
    pub peer: IpAddr,
    /// Whether the client has connected to a loopback address.
    pub is_local: bool,
    /// The user that the client's certificate stands for, if it has shown one.
    pub certified_user: Option<String>,
}

impl Request {
    /// A request from inside this process, without headers or a body.
    pub fn new(method: &str, target: &str, peer: IpAddr) -> Request {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Request {
            method: method.to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            headers: Vec::new(),
            body: Vec::new(),
            peer,
            is_local: true,
            certified_user: None,
        }
    }

    /// The value of the first header with this name, which must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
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

/// The result of a handler. An error closes the connection without a response.
pub type ResponseFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Response>> + Send + 'a>>;

/// Answers requests. It is used as a trait object, so that hyper's code is compiled only once.
pub trait Handler: Send + Sync {
    /// For HEAD, the server leaves out the body of the response.
    fn handle<'a>(&'a self, request: Request, server: &'a Server) -> ResponseFuture<'a>;

    /// The response for a request that the server itself refuses.
    fn refusal(&self, status: u16, reason: &str) -> Response {
        Response::text(status, reason)
    }
}

/// The state that all connections to one socket share.
pub struct Server {
    options: Options,
    handler: Box<dyn Handler>,
    connections: Semaphore,
    /// One permit for each byte.
    body_memory: Arc<Semaphore>,
}

impl Server {
    /// Waits for a permit of a handler's own limit. Fails if other clients need this connection's slot meanwhile.
    pub async fn acquire<'a>(&self, limit: &'a Semaphore) -> io::Result<SemaphorePermit<'a>> {
        let permit = unless_overloaded(
            || self.is_overloaded(),
            self.options.limits.busy_timeout,
            limit.acquire(),
        )
        .await?;
        permit.map_err(io::Error::other)
    }

    /// Whether slow clients must make room, because connections or memory are scarce.
    fn is_overloaded(&self) -> bool {
        self.connections.available_permits() == 0
            || self.body_memory.available_permits() < self.options.limits.body_memory / 2
    }
}

/// Accepts connections until this future is dropped. Connections that are open then still get their responses.
pub async fn serve(listener: Arc<TcpListener>, options: Options, handler: Box<dyn Handler>) {
    let open_files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let max_silent = (open_files / 32).clamp(8, MAX_SILENT) as usize;
    let max_connections = (open_files / 16).clamp(4, options.limits.connections as u64) as usize;
    // With more slots, each connection gets more time, and the backlog still moves just as fast.
    let first_byte_timeout = BUSY_REQUEST_TIMEOUT * max_silent.div_ceil(MAX_CONNECTIONS) as u32;
    let silent = Arc::new(Semaphore::new(max_silent));
    let server = Arc::new(Server {
        body_memory: Semaphore::new(options.limits.body_memory).into(),
        options,
        handler,
        connections: Semaphore::new(max_connections),
    });
    // The semaphores are never closed.
    while let Ok(silent_slot) = silent.clone().acquire_owned().await {
        let Ok((socket, peer)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let server = server.clone();
        system::spawn(async move {
            let serving = async {
                // `readable` would not wait, because tokio assumes that a new connection has data.
                let is_overloaded = || silent_slot.semaphore().available_permits() == 0;
                let mut first_byte = [0];
                unless_overloaded(is_overloaded, first_byte_timeout, socket.peek(&mut first_byte)).await??;
                let _slot = server.connections.acquire().await;
                drop(silent_slot);
                connection::serve(socket, peer.ip().to_canonical(), first_byte[0], &server).await
            };
            // An error concerns only this client: it has disconnected, is too slow, or does not speak HTTP.
            let _ = timeout(server.options.timeout, serving).await;
        });
    }
}

/// Runs a step, but gives up if it takes longer than `time_limit` while the server is crowded.
async fn unless_overloaded<T>(
    is_overloaded: impl Fn() -> bool,
    time_limit: Duration,
    step: impl Future<Output = T>,
) -> io::Result<T> {
    let mut step = pin!(step);
    loop {
        match timeout(time_limit, &mut step).await {
            Ok(done) => return Ok(done),
            Err(_) if is_overloaded() => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {}
        }
    }
}
