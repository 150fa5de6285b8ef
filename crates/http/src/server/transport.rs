//! Lets hyper read and write a `Stream`, which may use TLS or be simulated.

use bytes::BytesMut;
use hyper::rt::{Read, ReadBufCursor, Write};
use ottla_tls::Stream;
use std::io;
use std::io::{ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncWrite, Interest};
use tokio::sync::watch;

/// Maximum size of one read.
const READ_BYTES: usize = 4 << 10;
/// A client makes progress each time it has taken this much of a response.
const PROGRESS_BYTES: usize = 64 << 10;

pub(super) struct Transport {
    stream: Stream,
    /// Marked as changed at each progress, which restarts the timer of the connection's watchdog.
    step_timeout: watch::Sender<Duration>,
    sent_since_progress: usize,
    /// How many more bytes the client may send.
    read_budget: usize,
}

impl Transport {
    pub(super) fn new(stream: Stream, step_timeout: watch::Sender<Duration>, read_budget: usize) -> Transport {
        Transport {
            stream,
            step_timeout,
            sent_since_progress: 0,
            read_budget,
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>, first: &[u8], second: &[u8]) -> Poll<io::Result<usize>> {
        let socket = self.stream.socket();
        let sent = loop {
            match socket.try_io(Interest::WRITABLE, || self.stream.write(first, second)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => ready!(socket.poll_write_ready(cx))?,
                sent => break sent?,
            }
        };
        self.sent_since_progress += sent;
        if self.sent_since_progress >= PROGRESS_BYTES {
            self.sent_since_progress = 0;
            self.step_timeout.send_modify(|_| {});
        }
        Poll::Ready(Ok(sent))
    }
}

impl Read for Transport {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, mut into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        if self.read_budget == 0 {
            return Poll::Ready(Err(ErrorKind::QuotaExceeded.into()));
        }
        let wanted = into.remaining().min(READ_BYTES);
        let mut bytes = BytesMut::with_capacity(wanted);
        loop {
            match self.stream.read(&mut bytes, wanted) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(self.stream.socket().poll_read_ready(cx))?
                }
                read => {
                    self.read_budget = self.read_budget.saturating_sub(bytes.len());
                    return Poll::Ready(read.map(|_| into.put_slice(&bytes)));
                }
            }
        }
    }
}

impl Write for Transport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send(cx, bytes, &[])
    }

    /// Without vectored writes, hyper would copy each response.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut parts = parts.iter().map(|part| &part[..]).filter(|part| !part.is_empty());
        self.poll_send(cx, parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.stream.has_unsent() {
            ready!(self.poll_send(cx, &[], &[]))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            // A TLS session is closed when it is dropped.
            Stream::Secure(_) => self.poll_flush(cx),
        }
    }
}
