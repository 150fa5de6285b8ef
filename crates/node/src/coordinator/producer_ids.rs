//! Producer ids for idempotent producers. The controller assigns blocks of ids, from which this broker takes them.

use ottla_base::types::{ErrorCode, ProducerId};
use std::ops::Range;
use tokio::sync::Mutex;

/// The unused rest of the current block of producer ids.
#[derive(Default)]
pub struct ProducerIds {
    /// The lock is held while the next block is fetched, so that only one request goes to the controller.
    left: Mutex<Range<ProducerId>>,
}

impl ProducerIds {
    /// Returns an unused producer id. When the current block is used up, `fetch` asks the controller for another one;
    /// concurrent callers wait for the same block.
    pub async fn next<F>(&self, fetch: impl FnOnce() -> F) -> Result<ProducerId, ErrorCode>
    where
        F: Future<Output = Result<Range<ProducerId>, ErrorCode>>,
    {
        let mut left = self.left.lock().await;
        if left.is_empty() {
            *left = fetch().await?;
        }
        left.next().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_producer_id_block_is_used_up_before_the_next_one_is_fetched() {
        let ids = ProducerIds::default();
        let mut given = Vec::new();
        for block in [0..2, 10..12, 20..22] {
            given.push(ids.next(|| async { Ok(block) }).await);
        }
        assert_eq!(given, [Ok(0), Ok(1), Ok(20)]);
        let used_up = ProducerIds::default();
        assert_eq!(
            used_up.next(|| async { Ok(0..0) }).await,
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
    }
}
