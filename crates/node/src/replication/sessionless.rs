//! Lets a consumer without a fetch session, such as librdkafka, skip its idle partitions, too.
//!
//! It names all partitions in each request, and expects all in each response. Its connection keeps the `FetchSet` of
//! the previous request. So only the partitions that have changed are read, and the others get their previous answer.

use crate::replication::fetch::empty_log;
use crate::replication::fetch_set::FetchSet;
use crate::replication::partition::FetchIsolation;
use crate::replication::session::{FetchPartition, Key};
use ottla_messages::fetch_response::PartitionData;
use ottla_system::locks::Mutex;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Fewer partitions are read as quickly as they are compared.
pub(crate) const MIN_PARTITIONS: usize = 8;
/// Maximum memory for the partitions of all connections.
pub(crate) const MAX_BYTES: usize = 128 << 20;

/// The partitions of the previous fetch on one connection, with their share of `MAX_BYTES`.
#[derive(Default)]
pub(crate) struct PreviousFetch(Mutex<Option<(FetchSet, OwnedSemaphorePermit)>>);

impl PreviousFetch {
    /// The set for the next request. Unless it comes back through `complete`, the request after that reads everything.
    pub fn repeat(&self, partitions: Vec<(Key, FetchPartition)>) -> FetchSet {
        let mut set = self.0.lock().take().map(|(set, _)| set).unwrap_or_default();
        set.want_only(partitions);
        set
    }

    /// Adds the idle partitions to those that have `news`, and keeps the set if there is `memory` for it.
    pub fn complete(
        &self,
        mut set: FetchSet,
        news: Vec<(Key, PartitionData)>,
        upto: FetchIsolation,
        memory: &Arc<Semaphore>,
    ) -> Vec<(Key, PartitionData)> {
        set.note_response(&news, false);
        let mut news = news.into_iter().peekable();
        let mut answers = Vec::with_capacity(set.entries.len());
        for entry in set.in_turn() {
            // Unknown partitions come last.
            let Some(last_stable_offset) = entry.last_stable_offset else {
                continue;
            };
            if let Some(answer) = news.next_if(|(key, _)| *key == entry.key) {
                answers.push(answer);
            } else if let Some((high_watermark, log_start_offset)) = entry.last_sent {
                let idle = PartitionData {
                    high_watermark,
                    last_stable_offset,
                    log_start_offset,
                    ..empty_log(upto)
                };
                answers.push((entry.key.clone(), idle));
            }
        }
        answers.extend(news);
        set.shrink();
        if let Ok(share) = memory
            .clone()
            .try_acquire_many_owned(set.bytes.try_into().unwrap_or(u32::MAX))
        {
            *self.0.lock() = Some((set, share));
        }
        answers
    }
}
