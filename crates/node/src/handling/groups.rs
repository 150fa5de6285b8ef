//! Shared by the handlers for consumer groups: passes their commands to the coordinator of the group.

use crate::session::context::Context;
use compact_str::format_compact;
use ottla_base::types::ErrorCode;
use ottla_decisions::group::{Client, Command, Reply, VisibleTopics};
use ottla_decisions::metadata::feature;
use std::collections::HashMap;
use std::hash::Hash;

/// The rows of a response, in the order in which their keys first appear in the request. A repeated key has only one row.
pub struct Rows<K, R> {
    rows: Vec<R>,
    places: HashMap<K, usize>,
}

impl<K, R> Default for Rows<K, R> {
    fn default() -> Rows<K, R> {
        Rows {
            rows: Vec::new(),
            places: HashMap::new(),
        }
    }
}

impl<K: Hash + Eq, R> Rows<K, R> {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The row of this key. If there is none yet, `fresh` creates it.
    pub fn row(&mut self, key: K, fresh: impl FnOnce() -> R) -> &mut R {
        let end = self.rows.len();
        let place = *self.places.entry(key).or_insert(end);
        if place == end {
            self.rows.push(fresh());
        }
        &mut self.rows[place]
    }

    pub fn into_vec(self) -> Vec<R> {
        self.rows
    }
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

    /// Whether clients can use the consumer group protocol of KIP-848: the cluster's features and the configuration must allow it.
    pub fn has_consumer_protocol(&self) -> bool {
        let config = self.handles.config();
        let served = config.values().list("group.coordinator.rebalance.protocols");
        self.handles.image().feature(feature::GROUP_VERSION) >= 1 && served.iter().any(|name| name == "consumer")
    }

    /// Runs a command on the group's coordinator. `take` extracts the kind of reply that belongs to the command.
    pub async fn of_group<R>(
        &self,
        group: &str,
        command: Command,
        take: impl FnOnce(Reply) -> Option<R>,
    ) -> Result<R, ErrorCode> {
        let image = self.handles.image();
        let reply = self.handles.groups.run(&image, group, command).await?;
        take(reply).ok_or(ErrorCode::UnknownServerError)
    }
}

/// Extracts one kind of reply, for `of_group`.
macro_rules! only {
    ($kind:ident) => {
        |reply| match reply {
            ottla_decisions::group::Reply::$kind(answer) => Some(answer),
            _ => None,
        }
    };
}

pub(crate) use only;
