//! Lets ureq use TLS with Kafka's `ssl.*` settings. Its own TLS can neither trust a certificate by Java's rules nor
//! skip only the check of the host name, and `rpk` needs both to reach the node that it runs on.

use ottla_tls::{Security, explain};
use rustls::{ClientConnection, StreamOwned};
use std::fmt;
use std::io::{Read, Write};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

#[derive(Debug)]
pub struct TlsConnector(pub Security);

impl<Tcp: Transport> Connector<Tcp> for TlsConnector {
    type Out = Either<Tcp, TlsTransport>;

    fn connect(&self, details: &ConnectionDetails, tcp: Option<Tcp>) -> Result<Option<Self::Out>, Error> {
        let tcp = tcp.ok_or(Error::ConnectionFailed)?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let Some(session) = self.0.client_session(host)? else {
            return Ok(Some(Either::A(tcp)));
        };
        // The handshake takes place at the first write.
        Ok(Some(Either::B(TlsTransport {
            stream: StreamOwned::new(
                session,
                TransportAdapter::new(Box::new(tcp), details.current_time.clone()),
            ),
            buffers: LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size()),
        })))
    }
}

/// A blocking TLS connection.
pub struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, length: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self
            .stream
            .write_all(&self.buffers.output()[..length])
            .map_err(explain)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let length = self.stream.read(self.buffers.input_append_buf()).map_err(explain)?;
        self.buffers.input_appended(length);
        Ok(length > 0)
    }

    /// Connections are not reused.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}
