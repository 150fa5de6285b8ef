//! The client that commits offsets for a group whose members have epochs.

use crate::group::Client;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::txn_offset_commit_request::TxnOffsetCommitRequest;

/// From this version of OffsetCommit on, clients know member epochs.
pub const KNOWS_MEMBER_EPOCHS: i16 = 9;

/// The client that commits, as described in OffsetCommit or TxnOffsetCommit.
pub struct Committer<'a> {
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    /// The member epoch, or the generation of a classic member. Negative if the client is no member.
    pub epoch: i32,
    pub is_transactional: bool,
    /// The version of OffsetCommit. It is not looked at for transactional commits.
    pub api_version: i16,
}

impl<'a> Committer<'a> {
    pub fn of(client: &Client, request: &'a OffsetCommitRequest) -> Committer<'a> {
        Committer {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            epoch: request.generation_id_or_member_epoch,
            is_transactional: false,
            api_version: client.version,
        }
    }

    pub fn in_transaction(request: &'a TxnOffsetCommitRequest) -> Committer<'a> {
        Committer {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            epoch: request.generation_id_or_member_epoch,
            is_transactional: true,
            api_version: 0,
        }
    }

    /// Whether the client may commit without being a member.
    pub fn needs_no_member(&self, is_group_empty: bool) -> bool {
        // An admin tool, or a consumer that assigns partitions manually.
        let is_outsider = self.epoch < 0 && is_group_empty;
        // Producers from before KIP-447 do not say which consumer they commit for.
        let says_nothing = self.epoch == -1 && self.member_id.is_empty() && self.instance_id.is_none();
        is_outsider || self.is_transactional && says_nothing
    }
}
