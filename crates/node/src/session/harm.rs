//! Which requests must not run after their client has left.

use ottla_base::protocol::header::{Prefix, after_client_id};
use ottla_base::system::rules::{Rule, holds};
use ottla_schema::Message;
use ottla_schema::alter_configs_request::AlterConfigsRequest;
use ottla_schema::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use ottla_schema::delete_groups_request::DeleteGroupsRequest;
use ottla_schema::delete_records_request::DeleteRecordsRequest;
use ottla_schema::delete_topics_request::DeleteTopicsRequest;
use ottla_schema::end_txn_request::EndTxnRequest;
use ottla_schema::envelope_request::EnvelopeRequest;
use ottla_schema::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_schema::offset_commit_request::OffsetCommitRequest;
use ottla_schema::offset_delete_request::OffsetDeleteRequest;
use ottla_schema::produce_request::ProduceRequest;
use ottla_schema::share_fetch_request::ShareFetchRequest;
use ottla_schema::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_schema::write_txn_markers_request::WriteTxnMarkersRequest;

/// The harm that a request can do after its client has closed the connection. The client may have sent newer requests on another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// It could use up a delivery of the next records. So it ends as soon as its client leaves.
    UsesUpDelivery,
    /// It could set an offset back, or delete newer offsets or records. So it does not begin if it was held up.
    UndoesLaterWrite,
    /// It could hit a new topic or group of the same name, or bring back an old config or assignment. So it also ends while it waits.
    UndoesLaterChange,
    /// It could join or end the next transaction of the same epoch. Nothing shows whether the network has delayed it, so it never begins.
    HitsNextTransaction,
}

impl Harm {
    /// Reads only the first bytes of the request.
    pub fn of(frame: &[u8]) -> Option<Harm> {
        let Prefix { key, version, .. } = Prefix::read(frame)?;
        match key {
            ProduceRequest::KEY => shares_an_epoch(frame, version).then_some(Harm::HitsNextTransaction),
            WriteTxnMarkersRequest::KEY => Some(Harm::HitsNextTransaction),
            TxnOffsetCommitRequest::KEY | EndTxnRequest::KEY if version <= 4 => Some(Harm::HitsNextTransaction),
            TxnOffsetCommitRequest::KEY | EndTxnRequest::KEY | OffsetCommitRequest::KEY => Some(Harm::UndoesLaterWrite),
            DeleteRecordsRequest::KEY | OffsetDeleteRequest::KEY => Some(Harm::UndoesLaterWrite),
            // It deletes one group after the other, and may wait for followers in between.
            DeleteGroupsRequest::KEY => Some(Harm::UndoesLaterChange),
            ShareFetchRequest::KEY if holds(Rule::DropAbandonedFetches) => Some(Harm::UsesUpDelivery),
            // A broker closes its connection to the controller when it gives up a forwarded request.
            EnvelopeRequest::KEY => Harm::of_change(forwarded_key(frame)?),
            _ => Harm::of_change(key),
        }
    }

    /// For the requests that a controller carries out.
    fn of_change(key: i16) -> Option<Harm> {
        match key {
            DeleteTopicsRequest::KEY
            | AlterPartitionReassignmentsRequest::KEY
            | AlterConfigsRequest::KEY
            | IncrementalAlterConfigsRequest::KEY => Some(Harm::UndoesLaterChange),
            _ => None,
        }
    }
}

/// The API key of the request in an Envelope.
fn forwarded_key(frame: &[u8]) -> Option<i16> {
    // The header has no tagged fields. Then comes the length of the request as a varint, whose last byte has no high bit.
    let [0, rest @ ..] = after_client_id(frame)? else {
        return None;
    };
    let last = rest.iter().take(5).position(|byte| *byte < 0x80)?;
    Some(Prefix::read(rest.get(last + 1..)?)?.key)
}

/// Whether a Produce request is transactional, and of a version in which all transactions of a producer have the same epoch.
fn shares_an_epoch(frame: &[u8], version: i16) -> bool {
    match version {
        // The transactional id follows the client id. Its length is -1 if there is none.
        3..=8 => matches!(after_client_id(frame), Some([0..=0x7f, ..])),
        // Here, the number of tagged fields comes first, and the length is 0 if there is no id.
        9..=11 => matches!(after_client_id(frame), Some([0, 1..=0xff, ..])),
        _ => false,
    }
}
