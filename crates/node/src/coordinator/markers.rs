//! Sends transaction markers to the leaders of the partitions (WriteTxnMarkers). One task per coordinator collects the
//! markers that are due. Each broker gets one request at a time; markers for this broker are written without a
//! connection.
//!
//! `Delivery` decides which marker goes to which broker, and which ones are tried again. This file does the I/O for it,
//! and tells each coordinator which of its markers are written, so that it can complete their transactions.

use crate::broker_pool::{BrokerPool, User};
use crate::coordinator::marker_writer::MarkerWriter;
use crate::coordinator::transactions::TransactionCoordinators;
use crate::quorum::observer::Published;
use crate::replication::transactions::Proof;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_decisions::transaction::delivery::{Delivery, MarkerDelivery, Source};
use ottla_decisions::transaction::{Command, Marker, MarkersWritten, Reply, delivery};
use ottla_messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, NodeId, PartitionId};
use std::collections::HashSet;
use std::io;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, sleep_until};
use tracing::info;

/// Pause before a failed request is sent again.
const AGAIN: Duration = Duration::from_millis(100);
/// Maximum number of marker lists from coordinators that wait to be processed.
const QUEUE: usize = 64;

/// The background service that delivers transaction markers.
pub struct Markers {
    pub node_id: NodeId,
    pub transactions: Arc<TransactionCoordinators>,
    pub published: Arc<Published>,
    pub brokers: Arc<BrokerPool>,
    /// Writes markers to the partitions that this broker leads.
    pub here: Arc<MarkerWriter>,
}

/// Markers that have to be sent, with the coordinator that they come from.
type Due = (Source, Vec<Marker>);

/// Result of a background task.
enum Done {
    /// A WriteTxnMarkers request has ended.
    Asked(NodeId, Vec<MarkerDelivery>, io::Result<WriteTxnMarkersResponse>),
    /// The coordinator of this partition was told that markers are written, with this result.
    MarkersWritten(PartitionId, Arc<[MarkersWritten]>, Result<(), ErrorCode>),
}

impl Markers {
    /// Delivers markers until `stop` becomes true.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.deliver() => {}
            _ = stop.wait_for(|stopping| *stopping) => {}
        }
    }

    /// The event loop. It alone owns the state, and starts a task for everything that has to wait.
    async fn deliver(self) {
        let this = Arc::new(self);
        let (written, mut due) = mpsc::channel(QUEUE);
        let (mut messengers, mut tasks) = (Tasks::new(), Tasks::new());
        let mut delivery = Delivery::default();
        let mut silent = HashSet::new();
        let mut next_try = Instant::now();
        loop {
            for (partition, written) in delivery.take_results() {
                tasks.spawn(this.clone().report_written(partition, written.into()));
            }
            while let Some((broker, deliveries)) = delivery.take_next() {
                tasks.spawn(this.clone().ask(broker, deliveries));
            }
            let partitions = messengers.len();
            tokio::select! {
                Some((source, markers)) = due.recv() => delivery.add(&this.published.newest(), source, markers),
                Some(done) = tasks.join_next() => match done {
                    Ok(Done::Asked(broker, deliveries, answer)) => {
                        // A broker that does not answer is logged once, until it answers again.
                        match &answer {
                            Ok(_) => drop(silent.remove(&broker)),
                            Err(error) if silent.insert(broker) => {
                                info!("Cannot send transaction markers to broker {broker}: {error}");
                            }
                            Err(_) => {}
                        }
                        delivery.answered(broker, deliveries, answer.ok());
                    }
                    Ok(Done::MarkersWritten(partition, written, Err(ErrorCode::CoordinatorNotAvailable))) => {
                        tasks.spawn(this.clone().report_written_later(partition, written));
                    }
                    // Another broker coordinates this partition now, and sends the markers itself.
                    Ok(Done::MarkersWritten(..)) => {}
                    // A panic must not be ignored: the result of the task would be lost.
                    Err(error) => if let Ok(panic) = error.try_into_panic() { resume_unwind(panic) },
                },
                () = sleep_until(next_try), if delivery.has_later() => {
                    next_try = Instant::now() + AGAIN;
                    delivery.try_again(&this.published.newest());
                }
                Some(count) = this.more_than(partitions) => for partition in partitions..count {
                    messengers.spawn(this.clone().carry(partition, written.clone()));
                },
            }
        }
    }

    /// Waits until the coordinators' topic has more partitions than `known`, and returns their number.
    async fn more_than(&self, known: usize) -> Option<usize> {
        let count = |image: &Image| Some(image.topic(self.transactions.topic())?.partitions().len());
        let more = |image: &Image| count(image).filter(|count| *count > known);
        self.published.wait_until(more).await
    }

    /// Collects markers from the coordinator of one partition, whenever this broker leads that partition.
    async fn carry(self: Arc<Self>, partition: usize, due: mpsc::Sender<Due>) {
        let Ok(partition) = PartitionId::try_from(partition) else {
            return;
        };
        // A round lasts as long as one coordinator of this partition. Its number tells outdated markers from current
        // ones.
        let mut round = 0;
        let mut anew = true;
        loop {
            round += u64::from(anew);
            let asked = self
                .transactions
                .ask(partition, Command::Due { round, is_first: anew })
                .await;
            let (epoch, markers) = match asked {
                Ok((epoch, Reply::Due(markers))) => (epoch, markers),
                _ => {
                    // The coordinator is gone. Its markers are void, unless the next coordinator returns them again.
                    if !anew
                        && due
                            .send((Source::none(partition, round + 1), Vec::new()))
                            .await
                            .is_err()
                    {
                        return;
                    }
                    anew = true;
                    self.wait_for_coordinator(partition).await;
                    continue;
                }
            };
            anew = false;
            let source = Source {
                partition,
                epoch,
                round,
            };
            if due.send((source, markers)).await.is_err() {
                return;
            }
        }
    }

    /// Waits until this broker leads the partition. If it already does, the coordinator is not ready, and a short pause
    /// is enough.
    async fn wait_for_coordinator(&self, partition: PartitionId) {
        sleep(AGAIN).await;
        let leader = |image: &Image| {
            let known = image.topic(self.transactions.topic())?.partition(partition)?;
            (known.leader == self.node_id).then_some(())
        };
        self.published.wait_until(leader).await;
    }

    /// Sends one WriteTxnMarkers request to a broker, or writes the markers directly if it is this broker.
    async fn ask(self: Arc<Self>, broker: NodeId, deliveries: Vec<MarkerDelivery>) -> Done {
        let request = delivery::request(&deliveries);
        if broker == self.node_id {
            return Done::Asked(broker, deliveries, self.write_here(request).await);
        }
        let version = MetadataVersion::write_txn_markers_version;
        let answer = self.brokers.ask(User::Markers, broker, version, &request).await;
        Done::Asked(broker, deliveries, answer)
    }

    /// Writes in a task of its own, which can be given up like the connection to another broker.
    async fn write_here(&self, request: WriteTxnMarkersRequest) -> io::Result<WriteTxnMarkersResponse> {
        let here = self.here.clone();
        let mut writing = Tasks::new();
        writing.spawn(async move { here.write(request, Proof::Missing).await });
        match self
            .here
            .host
            .replicas
            .unless_stalled(writing.join_next())
            .await
            .flatten()
        {
            Some(Ok(response)) => Ok(response),
            Some(Err(error)) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                Err(_) => Err(io::ErrorKind::Interrupted.into()),
            },
            None => Err(io::Error::other("one of its disks has stalled")),
        }
    }

    /// Tells a coordinator which of its markers are written.
    async fn report_written(self: Arc<Self>, partition: PartitionId, written: Arc<[MarkersWritten]>) -> Done {
        let answer = self
            .transactions
            .ask(partition, Command::MarkersWritten(written.clone()))
            .await;
        Done::MarkersWritten(partition, written, answer.map(drop))
    }

    /// Like `report_written`, after a pause. For a coordinator that could not write, because its partition had too few
    /// in-sync replicas.
    async fn report_written_later(self: Arc<Self>, partition: PartitionId, written: Arc<[MarkersWritten]>) -> Done {
        sleep(AGAIN).await;
        self.report_written(partition, written).await
    }
}
