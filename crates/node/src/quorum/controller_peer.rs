//! The connection to the current leader of the controllers. It is opened when needed, and again after a failure.

use ottla_client::peers::cached_connection::CachedConnection;
use ottla_client::peers::connection::Connection;
use ottla_client::peers::security::ConnectionSecurity;
use ottla_config::voters::Address;
use ottla_messages::Request;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Chooses the version of a request from the APIs that the controller supports.
pub type Choice<'a> = dyn Fn(&[ApiVersion]) -> io::Result<i16> + Sync + 'a;

/// A connection that reconnects to the current controller.
pub struct ControllerPeer {
    security: ConnectionSecurity,
    client_id: String,
    timeout: Duration,
    open: CachedConnection<Open>,
}

/// An open connection, with the response to the ApiVersions request that was sent first on it.
struct Open {
    connection: Connection,
    served: Arc<Vec<ApiVersion>>,
}

impl AsRef<Connection> for Open {
    fn as_ref(&self) -> &Connection {
        &self.connection
    }
}

impl ControllerPeer {
    /// `timeout` is the time limit for each single step: connecting, and each response.
    pub fn new(security: ConnectionSecurity, client_id: String, timeout: Duration) -> ControllerPeer {
        ControllerPeer {
            security,
            client_id,
            timeout,
            open: CachedConnection::default(),
        }
    }

    /// Closes the connection. The next request opens a new one.
    pub fn close(&mut self) {
        self.open = CachedConnection::default();
    }

    /// APIs and versions that the controller supports; `None` without a connection.
    pub fn served(&self) -> Option<Arc<Vec<ApiVersion>>> {
        self.open.get().map(|open| Arc::clone(&open.served))
    }

    /// Sends a request to the controller at `address` and decodes the response. It is not repeated after an error.
    pub async fn ask<Q: Request>(
        &mut self,
        address: &Address,
        version: &Choice<'_>,
        request: &Q,
    ) -> io::Result<Q::Answer> {
        let answer = self.exchange(address, version, request).await?;
        answer.read().map_err(io::Error::other)
    }

    /// Like `ask`, but returns the response without decoding it.
    pub async fn exchange(
        &mut self,
        address: &Address,
        version: &Choice<'_>,
        request: &dyn AnyRequest,
    ) -> io::Result<AnyAnswer> {
        // The connection is taken out, and put back only after a complete response. So an error or a cancelled call
        // closes it, and no late response can be taken for that of the next request.
        let mut open = match self.open.take(address) {
            Some(open) => open,
            None => self.connect(address).await?,
        };
        let version = version(&open.served)?;
        let answer = open.connection.ask(request, version, self.timeout).await?;
        self.open.put_back(address.clone(), open);
        Ok(answer)
    }

    /// Connects, logs in if that is configured, and asks which APIs the controller supports.
    async fn connect(&self, address: &Address) -> io::Result<Open> {
        let mut connection = self.security.open(address, &self.client_id, self.timeout).await?;
        let served = connection.versions(self.timeout).await?.api_keys;
        Ok(Open {
            connection,
            served: Arc::new(served),
        })
    }
}
