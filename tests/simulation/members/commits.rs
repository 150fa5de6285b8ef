//! Checks that the acknowledged commits of a partition form one chain.

use crate::cluster::losses;
use ottla_system::simulated::net;

/// All commits that were sent for one partition. The offset of each is its position here.
#[derive(Default)]
pub struct Commits(Vec<Commit>);

struct Commit {
    /// The offset that its member had last fetched or committed.
    previous: i64,
    /// The error code, if there was a response.
    code: Option<i16>,
}

impl Commits {
    /// Returns the offset to commit.
    pub fn begin(&mut self, previous: i64) -> i64 {
        self.0.push(Commit { previous, code: None });
        self.0.len() as i64 - 1
    }

    pub fn end(&mut self, offset: i64, code: Option<i16>) {
        self.0[offset as usize].code = code;
    }

    /// Each means that a commit was lost, or that two members have owned the partition at once.
    pub fn violations(&self) -> Vec<String> {
        let mut last = -1;
        let mut violations = Vec::new();
        for (offset, Commit { previous, .. }) in (0..).zip(&self.0).filter(|(_, commit)| commit.code == Some(0)) {
            if *previous < last && !self.may_be_late(*previous) && losses() == 0 {
                violations.push(format!(
                    "commit {offset} follows {previous}, although {last} was acknowledged"
                ));
            }
            last = offset;
        }
        violations
    }

    /// The network may deliver a commit after the next ones of its member. It then sets the offset back, as in Kafka.
    fn may_be_late(&self, offset: i64) -> bool {
        net::has_lost_packets() && usize::try_from(offset).is_ok_and(|offset| self.0[offset].code.is_none())
    }
}
