//! The values of the configs in `ottla_config::mirror`: where a topic comes from, and how much of it there was.

use ottla_config::mirror::PROMOTING;
use ottla_config::voters::Address;
use ottla_types::{Offset, PartitionId, Uuid};
use std::fmt;

/// More ends may not fit into a config. The other partitions forget at a restart that their first copy is under way.
const MAX_FIRST_ENDS: usize = 2_000;

/// The source of a mirror, as `CLUSTER/TOPIC_ID@HOST:PORT`.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub cluster: String,
    /// Old brokers have no topic ids.
    topic_id: Option<String>,
    /// The first server of `--from`. It names a source that can no longer be asked for its id.
    server: String,
}

impl Origin {
    pub fn new(cluster: &str, topic_id: Uuid, servers: &[Address]) -> Origin {
        Origin {
            cluster: cluster.into(),
            topic_id: (topic_id != Uuid::ZERO).then(|| topic_id.to_string()),
            server: servers.first().map(host_and_port).unwrap_or_default(),
        }
    }

    pub fn parse(text: &str) -> Origin {
        let text = text.strip_prefix(PROMOTING).unwrap_or(text);
        let (ids, server) = text.rsplit_once('@').unwrap_or((text, ""));
        let (cluster, topic_id) = ids.split_once('/').unzip();
        Origin {
            cluster: cluster.unwrap_or(ids).into(),
            topic_id: topic_id.map(Into::into),
            server: server.into(),
        }
    }

    pub fn is_topic(&self, cluster: &str, topic_id: Uuid) -> bool {
        self.cluster == cluster && self.topic_id.as_ref().is_none_or(|own| *own == topic_id.to_string())
    }

    pub fn is_at(&self, servers: &[Address]) -> bool {
        servers.iter().any(|server| host_and_port(server) == self.server)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = self.topic_id.as_ref().map(|id| format!("/{id}")).unwrap_or_default();
        let at = if self.server.is_empty() { "" } else { "@" };
        write!(f, "{}{topic}{at}{}", self.cluster, self.server)
    }
}

fn host_and_port(Address { host, port }: &Address) -> String {
    format!("{host}:{port}")
}

/// What a promotion records, as `ORIGIN#COPIED`.
pub(crate) struct Promotion {
    pub origin: Origin,
    /// The sum of the end offsets. If that of the source is higher, it has records that the target lacks.
    pub copied: i64,
}

impl Promotion {
    pub fn parse(text: &str) -> Option<Promotion> {
        let (origin, copied) = text.rsplit_once('#')?;
        Some(Promotion {
            origin: Origin::parse(origin),
            copied: copied.parse().ok()?,
        })
    }
}

impl fmt::Display for Promotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.origin, self.copied)
    }
}

pub(crate) fn format_first_ends(ends: impl Iterator<Item = Option<Offset>>) -> String {
    let texts = ends.map(|end| end.map(|end| end.to_string()).unwrap_or_default());
    Vec::from_iter(texts.take(MAX_FIRST_ENDS)).join(":")
}

pub(crate) fn first_end(first_ends: &str, partition: PartitionId) -> Option<Offset> {
    first_ends.split(':').nth(partition.try_into().ok()?)?.parse().ok()
}
