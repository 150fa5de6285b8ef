//! The follower's side of a fetch session (KIP-227): a request contains only what has changed since the last one.
//!
//! The first request has epoch 0 and names all partitions. If the leader creates a session, its response has the id,
//! and each later request increases the epoch by one. After an error the follower starts again with epoch 0.

use crate::fetcher::followed::RequestedPartition;
use ottla_types::PartitionKey;
use std::collections::HashMap;

/// The session id in the response of a leader that keeps no session.
const NO_SESSION: i32 = 0;
/// Requests a new session with all partitions, and ends any old one.
const FIRST_EPOCH: i32 = 0;

/// The fetch session with one leader.
#[derive(Default)]
pub struct Session {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// The latest request for each partition in the session.
    asked: HashMap<PartitionKey, RequestedPartition>,
}

/// The content of the next fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchContent {
    pub session_id: i32,
    pub session_epoch: i32,
    /// The partitions that are new in the session, or whose request has changed.
    pub ask: Vec<(PartitionKey, RequestedPartition)>,
    /// The partitions that the leader should remove from the session.
    pub forget: Vec<PartitionKey>,
}

impl Session {
    /// Whether the next request can continue the session.
    pub fn can_continue(&self) -> bool {
        self.epoch != FIRST_EPOCH
    }

    /// Starts a session with all partitions; `None` if there are none.
    pub fn begin(&mut self, all: Vec<(PartitionKey, RequestedPartition)>) -> Option<FetchContent> {
        self.asked = all.iter().copied().collect();
        self.content(all, Vec::new())
    }

    /// Continues the session with changed partitions; `None` if nothing is fetched any more.
    pub fn continue_with(&mut self, changes: Vec<(PartitionKey, Option<RequestedPartition>)>) -> Option<FetchContent> {
        let (mut ask, mut forget) = (Vec::new(), Vec::new());
        for (key, asked) in changes {
            let known = match asked {
                Some(asked) => self.asked.insert(key, asked),
                None => self.asked.remove(&key),
            };
            match asked {
                Some(asked) if known != Some(asked) => ask.push((key, asked)),
                None if known.is_some() => forget.push(key),
                _ => {}
            }
        }
        self.content(ask, forget)
    }

    /// Returns `None` if there is nothing to fetch and nothing to forget. A request without any change is still needed,
    /// because it fetches all partitions of the session.
    fn content(&self, ask: Vec<(PartitionKey, RequestedPartition)>, forget: Vec<PartitionKey>) -> Option<FetchContent> {
        let is_something = !self.asked.is_empty() || !forget.is_empty();
        is_something.then_some(FetchContent {
            session_id: self.id,
            session_epoch: self.epoch,
            ask,
            forget,
        })
    }

    /// The request for this partition as the leader remembers it. It may have been sent many fetches ago.
    pub fn asked(&self, key: &PartitionKey) -> Option<&RequestedPartition> {
        self.asked.get(key)
    }

    /// Applies the session id of a response. The id is 0 if the leader keeps no session.
    pub fn answered(&mut self, id: i32) {
        self.epoch = match id {
            NO_SESSION => FIRST_EPOCH,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
        self.id = id;
    }

    /// Makes the next request start a new session.
    pub fn start_over(&mut self) {
        self.epoch = FIRST_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::fetch_tags::LogReport;
    use crate::replication::follower::{FollowerProgress, Readiness};
    use ottla_types::Uuid;

    fn at(index: i32, end: i64) -> (PartitionKey, RequestedPartition) {
        let progress = FollowerProgress {
            end,
            last_epoch: 0,
            log_start: 0,
            high_watermark: 0,
            readiness: Readiness::Ready,
        };
        let leader_epoch = 0;
        ((Uuid::ONE, index), RequestedPartition { leader_epoch, progress })
    }

    fn content(
        id: i32,
        epoch: i32,
        ask: &[(PartitionKey, RequestedPartition)],
        forget: &[PartitionKey],
    ) -> Option<FetchContent> {
        Some(FetchContent {
            session_id: id,
            session_epoch: epoch,
            ask: ask.to_vec(),
            forget: forget.to_vec(),
        })
    }

    #[test]
    fn an_incremental_fetch_request_contains_only_changed_partitions() {
        let mut session = Session::default();
        let all = [at(0, 5), at(1, 5)];
        assert_eq!(session.begin(all.to_vec()), content(0, 0, &all, &[]));
        session.answered(7);
        let changes = |(key, asked): (PartitionKey, RequestedPartition)| (key, Some(asked));
        assert_eq!(
            session.continue_with(vec![changes(at(0, 6)), changes(at(1, 5))]),
            content(7, 1, &[at(0, 6)], &[])
        );
        session.answered(7);
        assert_eq!(session.continue_with(Vec::new()), content(7, 2, &[], &[]));
        session.answered(7);
        let (gone, _) = at(1, 5);
        assert_eq!(session.continue_with(vec![(gone, None)]), content(7, 3, &[], &[gone]));
        assert_eq!((session.asked(&gone), session.asked.len()), (None, 1));
        assert_eq!(session.asked(&at(0, 6).0), Some(&at(0, 6).1));
        session.answered(7);
        assert_eq!(
            session.continue_with(vec![(at(0, 6).0, None)]),
            content(7, 4, &[], &[at(0, 6).0])
        );
        session.answered(0);
        assert!(!session.can_continue());
        assert_eq!(session.begin(Vec::new()), None);
    }

    #[test]
    fn a_partition_is_sent_again_if_only_its_report_changes() {
        let mut session = Session::default();
        let (key, mut asked) = at(0, 5);
        session.begin(vec![(key, asked)]);
        for readiness in [Readiness::Reports(LogReport::Unconfirmed), Readiness::Ready] {
            session.answered(7);
            asked.progress.readiness = readiness;
            assert_eq!(
                session.continue_with(vec![(key, Some(asked))]).unwrap().ask,
                [(key, asked)]
            );
        }
    }

    #[test]
    fn without_a_fetch_session_every_request_contains_all_partitions() {
        let mut session = Session::default();
        for _ in 0..2 {
            assert!(!session.can_continue());
            assert_eq!(session.begin(vec![at(0, 5)]), content(0, 0, &[at(0, 5)], &[]));
            session.answered(0);
        }
        session.answered(7);
        session.start_over();
        assert!(!session.can_continue());
        assert_eq!(
            session.begin(vec![at(0, 5)]),
            content(7, 0, &[at(0, 5)], &[]),
            "the leader is told which session is over"
        );
    }
}
