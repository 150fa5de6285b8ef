//! The coordinators of this broker, as requests use them.

use crate::broker_pool::BrokerPool;
use crate::coordinator::Host;
use crate::coordinator::groups::GroupCoordinators;
use crate::coordinator::marker_writer::MarkerWriter;
use crate::coordinator::producer_ids::ProducerIds;
use crate::coordinator::shares::ShareCoordinators;
use crate::coordinator::transactions::TransactionCoordinators;
use crate::coordinator::txn_verification::TxnVerifier;
use crate::quorum::controller_channel::ControllerChannel;
use crate::replication::replicas::Replicas;
use crate::reset_memory::ResetMemory;
use crate::services::Metadata;
use crate::services::limits::CoordinatorLimits;
use crate::share_fetch::SharePartitionManager;
use ottla_config::BrokerConfig;
use ottla_decisions::group::{Command, Filter, Reply};
use ottla_decisions::metadata::Image;
use ottla_messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::clock::SharedClock;
use ottla_types::{ErrorCode, ProducerId};
use std::ops::Range;
use std::sync::Arc;

/// The coordinators on this broker, and what transactions and share groups need besides them.
pub struct Coordination {
    pub groups: Arc<GroupCoordinators>,
    pub transactions: Arc<TransactionCoordinators>,
    pub shares: Arc<ShareCoordinators>,
    pub sharing: Arc<SharePartitionManager>,
    /// Asks transaction coordinators, here or on other brokers, whether a partition belongs to a transaction (KIP-890).
    pub txn_verifier: TxnVerifier,
    /// Writes transaction markers to the partitions that this broker leads.
    pub markers: Arc<MarkerWriter>,
    pub clock: SharedClock,
    pub limits: CoordinatorLimits,
    pub resets: Option<Arc<ResetMemory>>,
    producer_ids: ProducerIds,
    metadata: Arc<Metadata>,
    channel: Arc<dyn ControllerChannel>,
}

impl Coordination {
    /// Must be called within a tokio runtime. `channel` is used to ask the controller for producer ids.
    pub(crate) fn new(
        metadata: &Arc<Metadata>,
        replicas: &Arc<Replicas>,
        channel: Arc<dyn ControllerChannel>,
        brokers: &Arc<BrokerPool>,
        clock: &SharedClock,
    ) -> Coordination {
        let host = Host {
            node_id: metadata.node_id,
            replicas: replicas.clone(),
            published: metadata.published.clone(),
            config: Arc::new(metadata.config_source()),
            clock: clock.clone(),
        };
        let groups = Arc::new(GroupCoordinators::new(&host));
        let transactions = Arc::new(TransactionCoordinators::new(&host));
        let shares = Arc::new(ShareCoordinators::new(&host));
        let sharing = Arc::new(SharePartitionManager::new(
            &host,
            shares.clone(),
            channel.clone(),
            brokers,
        ));

        let markers = MarkerWriter {
            host,
            groups: groups.clone(),
        };
        Coordination {
            txn_verifier: TxnVerifier::new(brokers.clone(), transactions.clone()),
            groups,
            transactions,
            shares,
            sharing,
            markers: Arc::new(markers),
            clock: clock.clone(),
            limits: CoordinatorLimits::default(),
            resets: None,
            producer_ids: ProducerIds::default(),
            metadata: metadata.clone(),
            channel,
        }
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.metadata.config()
    }

    /// The current metadata.
    pub fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    /// Runs a command on the group's coordinator. `take` extracts the kind of reply that belongs to the command.
    pub async fn of_group<R>(
        &self,
        group: &str,
        command: Command,
        take: impl FnOnce(Reply) -> Option<R>,
    ) -> Result<R, ErrorCode> {
        let image = self.metadata.image();
        let reply = self.groups.run(&image, group, command).await?;
        take(reply).ok_or(ErrorCode::UnknownServerError)
    }

    /// The groups that this broker coordinates and that pass both filters. An empty filter lets all groups pass.
    pub async fn list_groups(&self, states: Filter, types: Filter) -> Result<Vec<ListedGroup>, ErrorCode> {
        let replies = self
            .groups
            .run_all(|| Command::List(states.clone(), types.clone()))
            .await;
        let mut listed = Vec::new();
        let mut failure = None;
        for reply in replies {
            match reply {
                Ok(Reply::List(groups)) => listed.extend(groups),
                // Another broker leads this partition by now.
                Ok(_) | Err(ErrorCode::NotCoordinator) => {}
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(listed), Err)
    }

    /// A new producer id from the block that the controller has assigned to this broker.
    pub async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        let known = || {
            let partitions = self.markers.host.replicas.all().into_iter();
            partitions
                .flat_map(|partition| partition.log().producers())
                .map(|known| known.producer_id)
                .collect()
        };
        self.producer_ids.next(|| self.fetch_producer_ids(), known).await
    }

    /// Asks the controller for the next block of ids (KIP-730). Every failure becomes COORDINATOR_LOAD_IN_PROGRESS,
    /// which producers retry.
    async fn fetch_producer_ids(&self) -> Result<Range<ProducerId>, ErrorCode> {
        let epoch = self
            .metadata
            .image()
            .broker(self.metadata.node_id)
            .map(|broker| broker.epoch);
        let request = AllocateProducerIdsRequest {
            broker_id: self.metadata.node_id,
            broker_epoch: epoch.ok_or(ErrorCode::CoordinatorLoadInProgress)?,
        };
        let block = self.channel.allocate_producer_ids(request).await;
        let block = block.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        match ErrorCode::from_code(block.error_code) {
            ErrorCode::None => {
                let first = block.producer_id_start;
                let end = first.saturating_add(block.producer_id_len.into());
                if let Some(resets) = &self.resets {
                    resets.note_producer_ids(end);
                }
                Ok(first..end)
            }
            _ => Err(ErrorCode::CoordinatorLoadInProgress),
        }
    }
}

/// Extracts one kind of reply, for `of_group`.
macro_rules! only {
    ($kind:ident) => {
        |reply| match reply {
            ottla_decisions::group::Reply::$kind(answer) => Some(answer),
            _ => None,
        }
    };
}

pub(crate) use only;
