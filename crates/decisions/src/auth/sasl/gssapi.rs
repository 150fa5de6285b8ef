//! GSSAPI: the client authenticates with a Kerberos ticket. The system's library reads files and asks the KDC for that,
//! so the caller supplies both sides of the exchange.

use crate::auth::sasl::{Denied, ServerTokenError, Step, Users};

/// Answers each message of a client.
pub type Acceptor = Box<dyn FnMut(&[u8]) -> Result<Step, Denied> + Send>;

/// Answers each message of a server. Returns `None` when the exchange is complete.
pub type Initiator = Box<dyn FnMut(&[u8]) -> Result<Option<Vec<u8>>, ServerTokenError> + Send>;

/// The server's side of a GSSAPI login. It holds the Kerberos context from the client's first message on, because the
/// exchange takes several.
#[derive(Default)]
pub struct Server(Option<Acceptor>);

impl Server {
    pub fn step(&mut self, users: &dyn Users, token: &[u8]) -> Result<Step, Denied> {
        let acceptor = self.0.take().map_or_else(|| users.acceptor(), Ok)?;
        self.0.insert(acceptor)(token)
    }
}
