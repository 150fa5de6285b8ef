//! Decides whether the controller may elect a replica that lacks records which another one may have.
//!
//! Such a replica reports its log dir as `directory::LOST`. Then the controller elects another replica, and this one
//! can copy what it lacks. The real log dir is reported once the replica is in sync again, or if no other could lead.

use ottla_decisions::metadata::{Partition, directory};
use ottla_types::{NodeId, Uuid};

/// A replica that lacks records.
#[derive(Default)]
pub(crate) struct Lacking {
    /// Whether the controller cannot elect it at the moment. If it joins the ISR after that, it has copied everything.
    is_out: bool,
    /// Whether its log may be an old one, which lacks even records that were flushed long ago.
    pub is_outdated: bool,
}

/// The log of a replica that lacks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnLog {
    /// The id of the log dir that holds the log, or that it is about to move to.
    pub directory: Option<Uuid>,
    /// Whether its lost or doubtful end was not cut off yet.
    pub is_doubtful: bool,
    /// Whether it has no records at all.
    pub is_empty: bool,
    /// Whether it has more records than the leader, which makes way for it.
    pub is_ahead: bool,
}

/// What the controller must know about a replica that lacks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Another replica would make a better leader, and the controller must be told so.
    MustReportLoss,
    /// Another replica would make a better leader, and the controller does not elect this one.
    Lost,
    /// No other replica would make a better leader.
    Best,
    /// It lacks nothing any more.
    Complete,
}

impl Lacking {
    /// Whether this metadata shows that it has copied everything. One change may both take it into the ISR and elect
    /// it. But if it is alone there, it may have been elected without joining.
    pub fn has_joined(&self, own: NodeId, known: &Partition) -> bool {
        self.is_out && known.isr.len() > 1 && known.isr.contains(&own)
    }

    /// Applies new metadata. `is_active` returns `None` for a broker that is not registered.
    pub fn follow(
        &mut self,
        own: NodeId,
        known: &Partition,
        log: Option<OwnLog>,
        is_active: impl Fn(NodeId) -> Option<bool>,
    ) -> Standing {
        let may_be_elected = known.may_be_elected(own);
        let was_out = std::mem::replace(&mut self.is_out, !may_be_elected);
        let is_doubtful = log.is_some_and(|log| log.is_doubtful);
        // If this replica leads, its records are all that is left, unless a follower in the ISR has what is damaged.
        let leads = known.leader == own && !(is_doubtful && known.isr.len() > 1);
        let has_copied = was_out && known.isr.contains(&own);
        if (leads || has_copied) && log.is_some() && !is_doubtful {
            return Standing::Complete;
        }
        // If two replicas have lost records, one whose log was truncated or created anew waits for the other, which may
        // have more.
        let may_have_more = |rival: NodeId| is_active(rival).is_some() && (!is_doubtful || !known.is_lost(rival));
        // An empty log is worse than any other, even one that is not in sync. It may be elected only when all of them
        // are there, so that the best one takes over (`election.rs`).
        let is_awaited = |other: &NodeId| *other != own && is_active(*other) == Some(false) && !known.is_lost(*other);
        // So is an old log of the last leader, which the controller elects if no replica is known to be complete.
        let is_last_leader = known.isr.is_empty() && known.last_known_leaders.contains(&own);
        let is_useless = log.is_none_or(|log| log.is_empty) || (self.is_outdated && is_last_leader);
        let is_worst = is_useless && known.replicas.iter().any(is_awaited);
        if leads || log.is_some_and(|log| log.is_ahead) || !(is_worst || known.rivals(own).any(may_have_more)) {
            return Standing::Best;
        }
        let reported = known.directory_of(own);
        // The controller cannot elect a last leader with a new disk. The others must learn that, or they would wait.
        let has_new_disk = log.is_some_and(|log| log.directory != reported);
        let is_awaited_in_vain = reported != Some(directory::LOST) && is_last_leader && (is_worst || has_new_disk);
        if may_be_elected || is_awaited_in_vain {
            Standing::MustReportLoss
        } else {
            Standing::Lost
        }
    }
}
