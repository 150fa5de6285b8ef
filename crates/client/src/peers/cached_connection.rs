//! Keeps a connection open between requests.

use crate::peers::connection::Connection;
use ottla_config::voters::Address;

/// The connection that served the last request, if any. `T` is the connection with what is known about its peer.
///
/// A request takes the connection out, and puts it back after the response. So a connection is dropped if its request
/// fails or is cancelled, and the next request cannot read a response that was meant for an earlier one.
pub struct CachedConnection<T>(Option<(Address, T)>);

impl<T> Default for CachedConnection<T> {
    fn default() -> CachedConnection<T> {
        CachedConnection(None)
    }
}

impl<T: AsRef<Connection>> CachedConnection<T> {
    /// Takes the connection out. Returns `None` and closes it if it leads to another address or is stale.
    pub fn take(&mut self, address: &Address) -> Option<T> {
        let (known, open) = self.0.take()?;
        (known == *address && !open.as_ref().is_stale()).then_some(open)
    }

    /// Keeps a connection whose request was answered.
    pub fn put_back(&mut self, address: Address, open: T) {
        self.0 = Some((address, open));
    }

    /// The connection, if there is one and no request is using it.
    pub fn get(&self) -> Option<&T> {
        self.0.as_ref().map(|(_, open)| open)
    }
}
