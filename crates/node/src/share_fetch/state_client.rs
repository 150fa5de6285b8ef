//! Reads and writes the states of share partitions, at their coordinators on this broker or on others.

use crate::broker_pool::partitions::{Leader, PartitionClient};
use crate::coordinator::Host;
use crate::coordinator::shares::ShareCoordinators;
use compact_str::CompactString;
use ottla_client::client::partitions::LATEST;
use ottla_client::client::requests::CONSUMER;
use ottla_decisions::share::{ShareError, ShareKey, ShareState, StateOperation, state_batches};
use ottla_messages::Message;
use ottla_messages::{
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_summary_request as summary,
    write_share_group_state_request as write,
};
use ottla_system::Instant;
use ottla_types::topics::SHARE_GROUP_STATE;
use ottla_types::{Backoff, ErrorCode, NodeId, Offset};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// For this long, an operation is repeated if its coordinator is loading or moving.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// The same for a share partition that is in use. If an operation fails, all its consumers lose their records, so it
/// must outlast the session of a broker that hangs, and one more attempt.
const RETRY_IN_USE_FOR: Duration = Duration::from_secs(25);
const BACKOFF: Backoff = Backoff::from_millis(5, 500);

/// The way to all share coordinators.
pub struct StateClient {
    host: Host,
    here: Arc<ShareCoordinators>,
    brokers: PartitionClient,
}

/// Sends a request for one share partition, and returns the result for it. The five requests have the same shape.
macro_rules! call {
    ($client:ident, $broker:ident, $key:ident, $module:ident::$request:ident, $topic:ident, { $($field:ident: $value:expr),* }) => {{
        let request = $module::$request {
            group_id: $key.group.clone(),
            topics: vec![$module::$topic {
                topic_id: $key.topic_id,
                partitions: vec![$module::PartitionData { partition: $key.partition, $($field: $value),* }],
            }],
        };
        let response = $client.brokers.ask($broker, |_| $module::$request::LAST_VERSION, &request).await;
        let results = response.map_err(|_| ErrorCode::CoordinatorNotAvailable)?.results;
        let result = results.into_iter().flat_map(|topic| topic.partitions).next().ok_or(ErrorCode::UnknownServerError)?;
        check(result.error_code, &result.error_message)?;
        result
    }};
}

impl StateClient {
    pub(super) fn new(host: Host, here: Arc<ShareCoordinators>, brokers: PartitionClient) -> StateClient {
        StateClient { host, here, brokers }
    }

    /// Runs an operation at the coordinator of a share partition. Each operation may be repeated without harm.
    pub async fn ask(&self, key: &ShareKey, operation: StateOperation) -> Result<ShareState, ShareError> {
        self.ask_since(Instant::now(), key, operation).await
    }

    /// Like `ask`, for one of many operations of a request that began at this time. They share the time for
    /// repetitions, and all fail once twice that time has passed.
    pub async fn ask_since(
        &self,
        began: Instant,
        key: &ShareKey,
        operation: StateOperation,
    ) -> Result<ShareState, ShareError> {
        if began.elapsed() > 2 * RETRY_FOR {
            return Err(ErrorCode::RequestTimedOut.into());
        }
        self.ask_until(began + RETRY_FOR, key, operation).await
    }

    /// Like `ask`, for a share partition whose consumers may hold records.
    pub(super) async fn ask_while_in_use(
        &self,
        key: &ShareKey,
        operation: StateOperation,
    ) -> Result<ShareState, ShareError> {
        self.ask_until(Instant::now() + RETRY_IN_USE_FOR, key, operation).await
    }

    async fn ask_until(
        &self,
        until: Instant,
        key: &ShareKey,
        operation: StateOperation,
    ) -> Result<ShareState, ShareError> {
        let mut backoff = BACKOFF;
        loop {
            match self.ask_once(key, operation.clone()).await {
                Err(error) if is_transient(error.code) && Instant::now() < until => sleep(backoff.next_pause()).await,
                result => return result,
            }
        }
    }

    pub(super) async fn ask_once(&self, key: &ShareKey, operation: StateOperation) -> Result<ShareState, ShareError> {
        let image = self.host.published.image();
        let Some(index) = self.here.partition_of(&image, key) else {
            // Without the topic there are no states.
            return match operation {
                StateOperation::ReadSummary | StateOperation::Delete => Ok(ShareState::default()),
                _ => Err(ErrorCode::CoordinatorNotAvailable.into()),
            };
        };
        let leader = image
            .topic(SHARE_GROUP_STATE)
            .and_then(|topic| Some(topic.partition(index)?.leader));
        match leader.filter(|leader| *leader >= 0) {
            Some(leader) if leader == self.host.node_id => self.here.run(&image, key, operation).await,
            Some(leader) => self.ask_remote(leader, key, operation).await,
            None => Err(ErrorCode::CoordinatorNotAvailable.into()),
        }
    }

    async fn ask_remote(
        &self,
        broker: NodeId,
        key: &ShareKey,
        operation: StateOperation,
    ) -> Result<ShareState, ShareError> {
        let mut state = ShareState::default();
        match operation {
            StateOperation::Initialize {
                state_epoch,
                start_offset,
            } => {
                call!(self, broker, key, initialize::InitializeShareGroupStateRequest, InitializeStateData, {
                    state_epoch: state_epoch,
                    start_offset: start_offset
                });
            }
            StateOperation::Read(epoch) => {
                let read =
                    call!(self, broker, key, read::ReadShareGroupStateRequest, ReadStateData, { leader_epoch: epoch });
                (state.state_epoch, state.start_offset) = (read.state_epoch, read.start_offset);
                state.batches = state_batches!(read.state_batches => ottla_decisions::share::StateBatch);
            }
            StateOperation::Write(change) => {
                call!(self, broker, key, write::WriteShareGroupStateRequest, WriteStateData, {
                    state_epoch: change.state_epoch,
                    leader_epoch: change.leader_epoch,
                    start_offset: change.start_offset,
                    delivery_complete_count: change.delivery_complete_count,
                    state_batches: state_batches!(change.batches => write::StateBatch)
                });
            }
            StateOperation::Delete => drop(call!(
                self,
                broker,
                key,
                delete::DeleteShareGroupStateRequest,
                DeleteStateData,
                {}
            )),
            StateOperation::ReadSummary => {
                let read = call!(self, broker, key, summary::ReadShareGroupStateSummaryRequest, ReadStateSummaryData, { leader_epoch: 0 });
                (state.state_epoch, state.leader_epoch) = (read.state_epoch, read.leader_epoch);
                (state.start_offset, state.delivery_complete_count) = (read.start_offset, read.delivery_complete_count);
            }
        }
        Ok(state)
    }

    /// The high watermark of a partition, from its leader. The lag of a share partition is measured against it.
    pub async fn high_watermark(&self, key: &ShareKey) -> Result<Offset, ErrorCode> {
        let image = self.host.published.image();
        image
            .partition(key.topic_id, key.partition)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let leader = Leader::of(&image, (key.topic_id, key.partition))?.in_any_epoch();
        // The leader may have restarted since its connection was last used.
        for _ in 0..2 {
            match self.brokers.offset(leader, CONSUMER, LATEST).await {
                Err(ErrorCode::NetworkException) => {}
                found => return found,
            }
        }
        Err(ErrorCode::LeaderNotAvailable)
    }
}

fn check(code: i16, message: &Option<CompactString>) -> Result<(), ShareError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(ShareError::new(code, message.as_deref().unwrap_or(code.text()))),
    }
}

/// A share partition whose leader was replaced or whose topic is gone must end. After a timeout, no time is left.
fn is_transient(error: ErrorCode) -> bool {
    use ErrorCode::{FencedLeaderEpoch, RequestTimedOut, UnknownTopicId, UnknownTopicOrPartition};
    error.is_retriable_except(&[
        FencedLeaderEpoch,
        RequestTimedOut,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ])
}
