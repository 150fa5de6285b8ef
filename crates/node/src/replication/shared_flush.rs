//! Lets one flush serve all requests that wait for it because of `flush.messages` (group commit).

use crate::replication::partition::Partition;
use crate::replication::slow_work::Queue;
use ottla_types::{ErrorCode, Timestamp};
use std::sync::Arc;

impl Partition {
    /// Like `flush`, but callers queue up without a thread. The first whose records are still unflushed at its turn
    /// also flushes those of all callers behind it.
    pub(crate) async fn flush_together(self: &Arc<Self>, now: Timestamp) -> Result<(), ErrorCode> {
        let (log, epoch) = {
            let state = self.state();
            (state.log.clone(), state.role.leader_epoch)
        };
        let end = log.end_offset();
        let turn = self.flush_queue.lock().await;
        if log.recovery_point() >= end && log.usable().is_ok() {
            drop(turn);
            self.commit_flushed(epoch, end);
            return Ok(());
        }
        let partition = self.clone();
        let flush = self.brokers.slow_work.run(Queue::Awaited, move || partition.flush(now));
        let is_flushed = tokio::select! {
            biased;
            () = self.suspension.wait() => false,
            flushed = flush => matches!(flushed, Some(Ok(()))),
        };
        // The log itself reports a failure and goes offline, so it is not logged here.
        is_flushed.then_some(()).ok_or(ErrorCode::KafkaStorageError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::brokers::Brokers;
    use ottla_decisions::metadata;
    use ottla_disk::log::{Log, LogLocation, LogSettings, Proof};
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};
    use ottla_system::Scratch;
    use ottla_types::Uuid;
    use ottla_types::clock::ManualClock;
    use std::task::{Context, Waker};

    #[tokio::test]
    async fn one_flush_serves_all_producers_that_wait() {
        let folder = Scratch::make().unwrap();
        let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let settings = LogSettings {
            flush_messages: 1,
            ..LogSettings::default()
        };
        let log = Arc::new(Log::create(place, settings.into(), 0).unwrap());
        let brokers = Arc::new(Brokers::new(1, Arc::new(ManualClock::at(0))));
        let partition = Arc::new(Partition::new("t".into(), Uuid::ONE, 0, log.clone(), brokers));
        partition.follow_metadata(&metadata::Partition::new(0, vec![1], vec![Uuid::ONE], vec![1]));
        let produce = || {
            let mut batch = BatchBuilder::new(BatchSpec::default());
            batch.push(0, None, None, &[]);
            let appended = partition.append(&batch.finish(Compression::NONE), true, Proof::Missing, 0);
            assert!(appended.is_ok());
            let mut flush = Box::pin(partition.flush_together(0));
            assert!(
                flush
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            );
            flush
        };
        let earlier_flush = partition.flush_queue.lock().await;
        let mut waiting = Vec::from_iter((0..64).map(|_| produce()));
        drop(earlier_flush);
        // Each producer sends its next record at once, so every flush moves the recovery point.
        let mut flushes = Vec::new();
        for offset in 0..3 * 64 {
            waiting.remove(0).await.unwrap();
            assert!(log.recovery_point() > offset && log.high_watermark() > offset);
            flushes.push(log.recovery_point());
            waiting.push(produce());
        }
        flushes.dedup();
        assert_eq!(flushes, [64, 128, 192]);
    }
}
