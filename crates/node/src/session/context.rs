//! The context of a request: who sent it, and with which permissions and quotas.

use crate::session::access::Access;
use crate::session::peer::Peer;
use crate::session::throttle::Usage;
use compact_str::CompactString;
use compact_str::format_compact;
use ottla_base::protocol::header::Prefix;
use ottla_decisions::group::{Client, VisibleTopics};
use std::sync::Arc;

/// A request with its client.
#[derive(Clone)]
pub struct Context {
    pub peer: Arc<Peer>,
    pub prefix: Prefix,
    pub client_id: Option<CompactString>,
    /// Size of the whole request, in bytes.
    pub size: usize,
    /// Authorization of the client; `None` if there is no authorizer.
    pub access: Option<Arc<Access>>,
    /// What counts the request towards the client's quotas.
    pub usage: Arc<Usage>,
}

impl Context {
    /// The client of this request, as groups remember and show it.
    pub fn client(&self) -> Client {
        Client {
            version: self.prefix.version,
            id: self.client_id.clone().unwrap_or_default(),
            host: format_compact!("/{}", self.peer.address.ip()),
            visible: match &self.access {
                None => VisibleTopics::default(),
                Some(access) => {
                    let access = access.clone();
                    VisibleTopics::of(move |topic| access.may_see(topic))
                }
            },
        }
    }
}
