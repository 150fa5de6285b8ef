//! Which requests must not run after their client has left.

use ottla_messages::Message;
use ottla_messages::alter_configs_request::AlterConfigsRequest;
use ottla_messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use ottla_messages::delete_groups_request::DeleteGroupsRequest;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::envelope_request::EnvelopeRequest;
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::offset_delete_request::OffsetDeleteRequest;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_types::protocol::header::{Prefix, after_client_id};
use ottla_types::rules::{Rule, is_switched_on};

/// The harm that a request can do after its client has closed the connection. The client may have sent newer requests
/// on another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StaleRisk {
    /// It could use up a delivery of the next records. So it ends as soon as its client leaves.
    UsesUpDelivery,
    /// It could set an offset back, or delete newer offsets or records. So it does not begin if it was held up.
    UndoesLaterWrite,
    /// It could hit a new topic or group of the same name, or bring back an old config or assignment. So it also ends
    /// while it waits.
    UndoesLaterChange,
    /// It could join or end the next transaction of the same epoch. Nothing shows whether the network has delayed it,
    /// so it never begins.
    HitsNextTransaction,
}

impl StaleRisk {
    /// Reads only the first bytes of the request.
    pub fn of(frame: &[u8]) -> Option<StaleRisk> {
        let Prefix { key, version, .. } = Prefix::read(frame)?;
        match key {
            ProduceRequest::KEY => shares_an_epoch(frame, version).then_some(StaleRisk::HitsNextTransaction),
            WriteTxnMarkersRequest::KEY => Some(StaleRisk::HitsNextTransaction),
            TxnOffsetCommitRequest::KEY | EndTxnRequest::KEY if version <= 4 => Some(StaleRisk::HitsNextTransaction),
            TxnOffsetCommitRequest::KEY | EndTxnRequest::KEY | OffsetCommitRequest::KEY => {
                Some(StaleRisk::UndoesLaterWrite)
            }
            DeleteRecordsRequest::KEY | OffsetDeleteRequest::KEY => Some(StaleRisk::UndoesLaterWrite),
            // It deletes one group after the other, and may wait for followers in between.
            DeleteGroupsRequest::KEY => Some(StaleRisk::UndoesLaterChange),
            ShareFetchRequest::KEY if is_switched_on(Rule::DropAbandonedFetches) => Some(StaleRisk::UsesUpDelivery),
            // A broker closes its connection to the controller when it gives up a forwarded request.
            EnvelopeRequest::KEY => StaleRisk::of_change(forwarded_key(frame)?),
            _ => StaleRisk::of_change(key),
        }
    }

    /// For the requests that a controller carries out.
    fn of_change(key: i16) -> Option<StaleRisk> {
        match key {
            DeleteTopicsRequest::KEY
            | AlterPartitionReassignmentsRequest::KEY
            | AlterConfigsRequest::KEY
            | IncrementalAlterConfigsRequest::KEY => Some(StaleRisk::UndoesLaterChange),
            _ => None,
        }
    }
}

/// The API key of the request in an Envelope.
fn forwarded_key(frame: &[u8]) -> Option<i16> {
    // The header has no tagged fields. Then comes the length of the request as a varint, whose last byte has no high
    // bit.
    let [0, rest @ ..] = after_client_id(frame)? else {
        return None;
    };
    let last = rest.iter().take(5).position(|byte| *byte < 0x80)?;
    Some(Prefix::read(rest.get(last + 1..)?)?.key)
}

/// Whether a Produce request is transactional, and of a version in which all transactions of a producer have the same
/// epoch.
fn shares_an_epoch(frame: &[u8], version: i16) -> bool {
    match version {
        // The transactional id follows the client id. Its length is -1 if there is none.
        3..=8 => matches!(after_client_id(frame), Some([0..=0x7f, ..])),
        // Here, the number of tagged fields comes first, and the length is 0 if there is no id.
        9..=11 => matches!(after_client_id(frame), Some([0, 1..=0xff, ..])),
        _ => false,
    }
}
