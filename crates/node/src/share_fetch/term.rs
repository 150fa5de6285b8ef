//! Stops changes of share states once another broker may coordinate their group.
//!
//! Share coordinators cannot fence such a change, because a deletion has no epoch, and the epochs of a new group begin
//! again.

use crate::coordinator::Host;
use crate::coordinator::groups::GroupCoordinators;
use crate::share_fetch::SharePartitionManager;
use ottla_decisions::share::ShareError;
use ottla_types::{ErrorCode, LeaderEpoch, PartitionId};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// Lasts until a group gets a new coordinator, or this process is suspended and may have missed that.
#[derive(Clone)]
pub struct Term {
    host: Host,
    /// This and `index` name the partition that stores the group.
    topic: &'static str,
    index: Option<PartitionId>,
    began: (Option<LeaderEpoch>, i64),
}

impl SharePartitionManager {
    pub fn term(&self, groups: &GroupCoordinators, group: &str) -> Term {
        let mut term = Term {
            host: self.host.clone(),
            topic: groups.topic(),
            index: groups.partition_of(&self.host.published.newest(), group),
            began: (None, 0),
        };
        term.began = term.current();
        term
    }
}

impl Term {
    /// Runs `work`, but gives it up with NOT_COORDINATOR if the term ends.
    pub async fn limit<T>(self, work: impl Future<Output = Result<T, ShareError>>) -> Result<T, ShareError> {
        let mut work = pin!(work);
        poll_fn(|task| {
            if self.current() != self.began {
                return Poll::Ready(Err(ErrorCode::NotCoordinator.into()));
            }
            work.as_mut().poll(task)
        })
        .await
    }

    /// The leader epoch of the partition, and how long this process was suspended so far.
    fn current(&self) -> (Option<LeaderEpoch>, i64) {
        let image = self.host.published.newest();
        let epoch = |index| Some(image.topic(self.topic)?.partition(index)?.leader_epoch);
        (self.index.and_then(epoch), self.host.clock.suspended_ms_now())
    }
}
