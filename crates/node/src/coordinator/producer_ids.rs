//! Producer ids for idempotent producers. The controller assigns blocks of ids, from which this broker takes them.

use ottla_base::types::{ErrorCode, ProducerId};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::OnceLock;
use tokio::sync::Mutex;

/// The unused rest of the current block of producer ids.
#[derive(Default)]
pub struct ProducerIds {
    /// The lock is held while the next block is fetched, so that only one request goes to the controller.
    left: Mutex<Range<ProducerId>>,
    /// Ids from the first block on that logs already know. A controller that has lost metadata hands them out again, and the
    /// first batch of the new producer would count as a duplicate.
    in_use: OnceLock<HashSet<ProducerId>>,
}

impl ProducerIds {
    /// Returns an unused producer id. When the current block is used up, `fetch` asks the controller for another one;
    /// concurrent callers wait for the same block. `known` lists the producers in this broker's logs, and is called only once.
    pub async fn next<F>(
        &self,
        fetch: impl FnOnce() -> F,
        known: impl FnOnce() -> HashSet<ProducerId>,
    ) -> Result<ProducerId, ErrorCode>
    where
        F: Future<Output = Result<Range<ProducerId>, ErrorCode>>,
    {
        let mut left = self.left.lock().await;
        if left.is_empty() {
            *left = fetch().await?;
        }
        let in_use = self
            .in_use
            .get_or_init(|| known().into_iter().filter(|id| *id >= left.start).collect());
        left.find(|id| !in_use.contains(id))
            .ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ids_that_a_log_knows_are_skipped() {
        let ids = ProducerIds::default();
        for expected in [2, 4] {
            assert_eq!(ids.next(|| async { Ok(0..9) }, || [0, 1, 3].into()).await, Ok(expected));
        }
    }

    #[tokio::test]
    async fn a_producer_id_block_is_used_up_before_the_next_one_is_fetched() {
        let ids = ProducerIds::default();
        let mut given = Vec::new();
        for block in [0..2, 10..12, 20..22] {
            given.push(ids.next(|| async { Ok(block) }, HashSet::new).await);
        }
        assert_eq!(given, [Ok(0), Ok(1), Ok(20)]);
        let used_up = ProducerIds::default();
        assert_eq!(
            used_up.next(|| async { Ok(0..0) }, HashSet::new).await,
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
    }
}
