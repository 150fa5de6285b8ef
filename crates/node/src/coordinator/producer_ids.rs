//! Producer ids for idempotent producers. The controller assigns blocks of ids, from which this broker takes them.

use ottla_types::{ErrorCode, ProducerId};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long a request waits while another one fetches a block. If the controller hangs, the requests would otherwise
/// pile up.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of blocks that one request fetches. It needs more than one if clients have used ids that they were
/// not given.
const MAX_BLOCKS: usize = 500;

/// The unused rest of the current block of producer ids.
#[derive(Default)]
pub struct ProducerIds {
    /// The lock is held while the next block is fetched, so that only one request goes to the controller.
    left: Mutex<Range<ProducerId>>,
    /// Ids from the first block on that logs already know. A controller that has lost metadata hands them out again,
    /// and the first batch of the new producer would count as a duplicate.
    in_use: OnceLock<HashSet<ProducerId>>,
}

impl ProducerIds {
    /// Returns an unused producer id. When the current block is used up, `fetch` asks the controller for another one;
    /// concurrent callers wait for the same block. `known` lists the producers in this broker's logs, and is called
    /// only once.
    pub async fn next<F>(
        &self,
        mut fetch: impl FnMut() -> F,
        known: impl Fn() -> HashSet<ProducerId>,
    ) -> Result<ProducerId, ErrorCode>
    where
        F: Future<Output = Result<Range<ProducerId>, ErrorCode>>,
    {
        let left = timeout(MAX_WAIT, self.left.lock()).await;
        let mut left = left.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        for _ in 0..MAX_BLOCKS {
            if left.is_empty() {
                *left = fetch().await?;
            }
            let in_use = self
                .in_use
                .get_or_init(|| known().into_iter().filter(|id| *id >= left.start).collect());
            if let Some(id) = left.find(|id| !in_use.contains(id)) {
                return Ok(id);
            }
        }
        Err(ErrorCode::CoordinatorLoadInProgress)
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
    async fn one_request_skips_whole_blocks_that_a_log_knows() {
        let mut blocks = (0..).map(|block| 10 * block..10 * (block + 1));
        let fetch = || std::future::ready(Ok(blocks.next().unwrap()));
        assert_eq!(ProducerIds::default().next(fetch, || (0..95).collect()).await, Ok(95));
    }

    #[tokio::test]
    async fn requests_do_not_pile_up_behind_one_whose_controller_hangs() {
        let ids = ProducerIds::default();
        let hang = std::future::pending;
        tokio::select! {
            biased;
            _ = ids.next(hang, HashSet::new) => panic!("the controller has not answered"),
            second = ids.next(hang, HashSet::new) => assert_eq!(second, Err(ErrorCode::CoordinatorLoadInProgress)),
        }
    }

    #[tokio::test]
    async fn a_producer_id_block_is_used_up_before_the_next_one_is_fetched() {
        let ids = ProducerIds::default();
        let mut given = Vec::new();
        for block in [0..2, 10..12, 20..22] {
            given.push(ids.next(|| async { Ok(block.clone()) }, HashSet::new).await);
        }
        assert_eq!(given, [Ok(0), Ok(1), Ok(20)]);
        let used_up = ProducerIds::default();
        assert_eq!(
            used_up.next(|| async { Ok(0..0) }, HashSet::new).await,
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
    }
}
