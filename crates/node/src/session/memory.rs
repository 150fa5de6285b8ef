//! Limits the memory that large requests of all clients use together. A decoded request takes many times the size of
//! its frame, and so may its response.
//!
//! Before such a request is decoded, it reserves an estimate of what it will need, and waits while that much is not
//! free. Once `queued.max.requests` of them wait, no more are read. This is separate from `queued.max.request.bytes`
//! (`net/budget.rs`), which counts only the frames.

use crate::session::peer::Peer;
use ottla_messages::Message;
use ottla_messages::add_partitions_to_txn_request::AddPartitionsToTxnRequest;
use ottla_messages::alter_client_quotas_request::AlterClientQuotasRequest;
use ottla_messages::alter_configs_request::AlterConfigsRequest;
use ottla_messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use ottla_messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::create_acls_request::CreateAclsRequest;
use ottla_messages::create_partitions_request::CreatePartitionsRequest;
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_messages::delete_acls_request::DeleteAclsRequest;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::describe_configs_request::DescribeConfigsRequest;
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::share_acknowledge_request::ShareAcknowledgeRequest;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_messages::update_features_request::UpdateFeaturesRequest;
use ottla_messages::write_share_group_state_request::WriteShareGroupStateRequest;
use ottla_messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_types::protocol::header::Prefix;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Largest frame that is handled on the shared threads. Larger ones take longer and would delay other clients.
pub const LARGE_FRAME: usize = 64 << 10;

/// Limit for the requests of one kind together, in KiB.
const ALL: usize = 256 << 10;
/// The largest reservation that counts as small, in KiB.
const LITTLE: usize = 4 << 10;
/// Memory that is reserved for each byte of a request. Decoding may take eight times the length of a request
/// (`crates/messages/src/wire.rs`). The rest is for the response.
const PER_BYTE: usize = 24;
/// The same for DescribeConfigs. A group with a name of a few letters has a dozen configs with their documentation,
/// even if the group does not exist.
const PER_BYTE_OF_CONFIGS: usize = 400;

/// A DescribeConfigs request up to this size has a small response and reserves no memory.
const FEW_CONFIGS: usize = 512;

/// Memory that is not reserved, in KiB.
pub struct RequestMemory {
    /// `ALL`, or less in a small container.
    all: usize,
    free: Semaphore,
    /// For requests that reserve at most `LITTLE`. They would otherwise wait behind a slow one that has reserved
    /// everything.
    free_for_small: Semaphore,
    /// For requests that the controller handles. If there is no controller, they hold their memory for long, and
    /// must not delay other requests.
    free_for_changes: Semaphore,
    /// One permit for each further request that may wait for its memory.
    queue: Semaphore,
}

impl RequestMemory {
    pub fn new(max_queued: usize) -> RequestMemory {
        let all = ottla_system::memory_budget(ALL << 10) >> 10;
        RequestMemory {
            all,
            free: Semaphore::new(all),
            free_for_small: Semaphore::new((all / 4).max(LITTLE)),
            free_for_changes: Semaphore::new(all),
            queue: Semaphore::new(max_queued),
        }
    }
}

/// Requests that the controller handles.
const CHANGES: [i16; 13] = [
    AlterClientQuotasRequest::KEY,
    AlterConfigsRequest::KEY,
    AlterPartitionReassignmentsRequest::KEY,
    AlterUserScramCredentialsRequest::KEY,
    CreateAclsRequest::KEY,
    CreatePartitionsRequest::KEY,
    CreateTopicsRequest::KEY,
    DeleteAclsRequest::KEY,
    DeleteTopicsRequest::KEY,
    ElectLeadersRequest::KEY,
    IncrementalAlterConfigsRequest::KEY,
    ListPartitionReassignmentsRequest::KEY,
    UpdateFeaturesRequest::KEY,
];

/// Requests that may wait for other requests: of followers, or of other members of a group. They reserve no memory,
/// because the requests that they wait for may need it. Their responses are small, or are sent from files.
const WAITING: [i16; 13] = [
    AddPartitionsToTxnRequest::KEY,
    ConsumerGroupHeartbeatRequest::KEY,
    DeleteRecordsRequest::KEY,
    FetchRequest::KEY,
    JoinGroupRequest::KEY,
    OffsetCommitRequest::KEY,
    ProduceRequest::KEY,
    ShareAcknowledgeRequest::KEY,
    ShareFetchRequest::KEY,
    SyncGroupRequest::KEY,
    TxnOffsetCommitRequest::KEY,
    WriteShareGroupStateRequest::KEY,
    WriteTxnMarkersRequest::KEY,
];

/// Whether the response may be so large that the request has to reserve memory, and to wait until clients have read
/// earlier responses.
pub fn is_needed(frame: &[u8]) -> bool {
    is_needed_for(frame, frame.len())
}

fn is_needed_for(head: &[u8], size: usize) -> bool {
    let is_of = |key: &i16| head.starts_with(&key.to_be_bytes());
    let is_large = size > LARGE_FRAME || (size > FEW_CONFIGS && is_of(&DescribeConfigsRequest::KEY));
    is_large && !WAITING.iter().any(is_of)
}

impl RequestMemory {
    /// Reserves memory for a request until its response is encoded. Requests of other nodes to a controller reserve
    /// none, so that they never wait.
    pub async fn share(&self, peer: &Peer, frame: &[u8]) -> Option<SemaphorePermit<'_>> {
        let key = Prefix::read(frame)?.key;
        if peer.controller || !is_needed(frame) {
            return None;
        }
        self.reserve(key, frame.len()).await
    }

    /// Whether the rest of a request that begins with `head` must stay unread for now, because the queue is full.
    pub fn is_full_for(&self, peer: &Peer, head: &[u8], size: usize) -> bool {
        self.queue.available_permits() == 0 && !peer.controller && head.len() >= 2 && is_needed_for(head, size)
    }

    pub async fn until_queue_has_room(&self) {
        drop(self.queue.acquire().await);
    }

    async fn reserve(&self, key: i16, length: usize) -> Option<SemaphorePermit<'_>> {
        let per_byte = match key {
            DescribeConfigsRequest::KEY => PER_BYTE_OF_CONFIGS,
            _ => PER_BYTE,
        };
        let size = (length * per_byte / 1024).clamp(1, self.all);
        let free = if CHANGES.contains(&key) {
            &self.free_for_changes
        } else if size <= LITTLE {
            &self.free_for_small
        } else {
            &self.free
        };
        if let Ok(reserved) = free.try_acquire_many(size as u32) {
            return Some(reserved);
        }
        // The semaphores are never closed.
        let _queued = self.queue.acquire().await;
        free.acquire_many(size as u32).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_small_request_does_not_wait_for_one_that_has_reserved_everything() {
        let memory = RequestMemory::new(1);
        let _everything = memory.reserve(DescribeConfigsRequest::KEY, 10 << 20).await;
        let small = memory.reserve(DescribeConfigsRequest::KEY, 1_000);
        assert!(timeout(Duration::from_secs(60), small).await.is_ok());
    }
}
