//! The context of a request: who sent it, and with which permissions and quotas.
//!
//! `api/mod.rs` creates a `Context` for each request and passes it to the handler. Its methods for ACLs are in
//! `access.rs`, and those for quotas in `throttle.rs`. `request_log.rs` has those for the log.

use crate::events::Author;
use crate::session::access::Access;
use crate::session::peer::Peer;
use crate::session::request_log::Report;
use crate::session::throttle::Usage;
use compact_str::CompactString;
use compact_str::format_compact;
use ottla_decisions::controller::events::Actor;
use ottla_decisions::group::{Client, VisibleTopics};
use ottla_types::protocol::header::Prefix;
use std::sync::Arc;

/// A request with its client.
#[derive(Clone)]
pub struct Context {
    pub peer: Arc<Peer>,
    /// The start of the request header: API key, version and correlation id.
    pub prefix: Prefix,
    pub client_id: Option<CompactString>,
    /// Size of the whole request, in bytes.
    pub size: usize,
    /// Authorization of the client; `None` if there is no authorizer.
    pub access: Option<Arc<Access>>,
    /// Counts the request towards the client's quotas.
    pub usage: Arc<Usage>,
    pub report: Report,
}

impl Context {
    /// The client of this request, as the log names it with a change.
    pub fn actor(&self) -> Actor {
        Actor {
            principal: self.peer.principal.to_string(),
            address: self.peer.address.ip(),
            client_id: self.client_id.clone().unwrap_or_default(),
        }
    }

    /// The client of this request, as the author of an administrative change.
    pub fn author(&self) -> Author {
        Author {
            actor: Some(self.actor()),
            audit_log: self.report.audit_log().clone(),
        }
    }

    /// The client of this request, as groups remember and show it.
    pub fn client(&self) -> Client {
        Client {
            version: self.prefix.version,
            id: self.client_id.clone().unwrap_or_default(),
            // The leading slash is how Java prints an address, and so how Kafka's tools show the host of a member.
            host: format_compact!("/{}", self.peer.address.ip()),
            port: self.peer.address.port(),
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
