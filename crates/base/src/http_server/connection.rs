//! One connection: hyper reads its request and writes the response, while a watchdog checks that the client keeps up.

use crate::http_server::transport::Transport;
use crate::http_server::{BUSY_REQUEST_TIMEOUT, Request, Response, Server, unless_crowded};
use crate::system::TcpStream;
use crate::tls::Stream;
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;

/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 64;
/// Allowance for the size lines of a chunked body. hyper itself accepts any number of them, and of any length.
const MAX_FRAMING_BYTES: usize = 16 << 10;
/// Time limit for a TLS handshake, and for reading the next 64 KiB of a response, while all connections are in use.
const BUSY_TRANSFER_TIMEOUT: Duration = Duration::from_millis(250);

struct Connection<'a> {
    server: &'a Server,
    peer: IpAddr,
    is_local: bool,
    /// How long the current step may take while all connections are in use. Each change restarts the watchdog's timer.
    step_timeout: watch::Sender<Duration>,
}

/// Answers one request and closes the connection. The future is boxed, so that silent connections do not need its
/// memory, and other crates do not compile it again.
pub(super) fn serve(
    socket: TcpStream,
    peer: IpAddr,
    server: &Server,
) -> Pin<Box<dyn Future<Output = io::Result<()>> + Send + '_>> {
    let connection = Connection {
        server,
        peer,
        is_local: socket
            .local_addr()
            .is_ok_and(|own| own.ip().to_canonical().is_loopback()),
        step_timeout: watch::Sender::new(BUSY_TRANSFER_TIMEOUT),
    };
    Box::pin(async move {
        tokio::select! {
            // Bytes that have arrived count as progress, even if this task runs late.
            biased;
            done = connection.exchange(socket) => done,
            error = connection.watchdog() => Err(error),
        }
    })
}

impl Connection<'_> {
    async fn exchange(&self, socket: TcpStream) -> io::Result<()> {
        let stream = match &self.server.options.tls {
            Some(secured) => secured.accept(socket).await?.0,
            None => Stream::Plain(socket),
        };
        self.step_timeout.send_replace(BUSY_REQUEST_TIMEOUT);
        let options = &self.server.options;
        let read_budget = options.max_head_bytes + options.max_body_bytes + MAX_FRAMING_BYTES;
        let transport = Transport::new(stream, self.step_timeout.clone(), read_budget);
        let serving = http1::Builder::new()
            .keep_alive(false)
            // `nc` closes its side after the request. Also, a client must not free a handler's permit by closing.
            .half_close(true)
            .title_case_headers(true)
            // hyper would take the date from the real clock, even in a simulation.
            .auto_date_header(false)
            .max_headers(MAX_HEADERS)
            .max_header_size(options.max_head_bytes)
            .serve_connection(transport, service_fn(|request| self.respond(request)));
        serving.await.map_err(io::Error::other)
    }

    /// Resolves if a step takes too long while other clients wait for a connection.
    async fn watchdog(&self) -> io::Error {
        let mut steps = self.step_timeout.subscribe();
        loop {
            let time_limit = *steps.borrow_and_update();
            if let Err(error) = unless_crowded(&self.server.connections, time_limit, steps.changed()).await {
                return error;
            }
        }
    }

    async fn respond(&self, request: hyper::Request<Incoming>) -> io::Result<hyper::Response<WholeBody>> {
        let response = match self.read(request).await {
            Ok(request) => {
                self.step_timeout.send_replace(self.server.options.timeout);
                self.server.handler.handle(request, self.server).await?
            }
            Err(refusal) => refusal,
        };
        self.step_timeout.send_replace(BUSY_TRANSFER_TIMEOUT);
        let mut head = hyper::Response::builder()
            .status(response.status)
            .header(CONTENT_TYPE, response.kind)
            .header(CONTENT_LENGTH, response.body.len());
        for (name, value) in self.server.options.headers {
            head = head.header(*name, *value);
        }
        head.body(WholeBody(Some(response.body.into())))
            .map_err(io::Error::other)
    }

    /// Reads the rest of a request. The error is the response that refuses it.
    async fn read(&self, request: hyper::Request<Incoming>) -> Result<Request, Response> {
        let (head, body) = request.into_parts();
        let body = read_body(body, self.server.options.max_body_bytes).await?;
        let headers = head.headers.iter();
        let headers = headers.map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into()));
        Ok(Request {
            method: head.method.to_string(),
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            headers: headers.collect(),
            body,
            peer: self.peer,
            is_local: self.is_local,
        })
    }
}

/// Memory is allocated for the bytes that have arrived, never for an announced length.
async fn read_body(mut incoming: Incoming, max_bytes: usize) -> Result<Vec<u8>, Response> {
    let too_large = || Response::text(413, "The request is too large.");
    if incoming.size_hint().lower() > max_bytes as u64 {
        return Err(too_large());
    }
    let mut body = Vec::new();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut incoming).poll_frame(cx)).await {
        let frame = frame.map_err(|_| Response::text(400, "not understood\n"))?;
        // Trailers are ignored.
        let data = frame.into_data().unwrap_or_default();
        if body.len() + data.len() > max_bytes {
            return Err(too_large());
        }
        body.extend_from_slice(&data);
    }
    Ok(body)
}

/// The body of a response as a single frame.
struct WholeBody(Option<Bytes>);

impl Body for WholeBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
    }
}
