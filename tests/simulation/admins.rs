//! An administrator that constantly moves partitions, deletes records and elects leaders.

use crate::again;
use crate::client::Client;
use crate::cluster::brokers;
use crate::configs::HIGHEST_MIN_ISR;
use crate::history::History;
use crate::repairs::Open;
use crate::topics::{ALL, INTERNAL, LARGE, LONG, MIRRORED, NUMBERS, Partition, Topic};
use ottla_messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use ottla_messages::delete_records_request::{
    AcceptedLoss, AcceptedRange, DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_messages::delete_records_response::{DeleteRecordsResponse, LossAtStake, LostRange};
use ottla_messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use ottla_messages::describe_producers_response::{DescribeProducersResponse, ProducerState};
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_messages::elect_leaders_response::ElectLeadersResponse;
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_system::simulated::random;
use ottla_types::topics::REMOTE_LOG_METADATA;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// An administrator with its own client.
pub struct Admin {
    client: Client,
    history: Arc<History>,
    /// Topics to manage besides the standard ones.
    pub others: Vec<&'static str>,
}

impl Admin {
    pub fn new(history: Arc<History>) -> Admin {
        Admin::of(&NUMBERS, history)
    }

    /// An administrator that deletes the records of this topic.
    pub fn of(topic: &Topic, history: Arc<History>) -> Admin {
        Admin {
            client: Client::new("admin", topic.name),
            history,
            others: Vec::new(),
        }
    }

    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            sleep(Duration::from_millis(random::below(6_000))).await;
            match random::below(2) {
                0 => self.delete_records().await,
                _ if brokers().len() > 1 => self.move_one().await,
                _ => {}
            }
        }
    }

    async fn delete_records(&mut self) {
        let partition = NUMBERS.partition(random::below(NUMBERS.partitions as u64) as i32);
        let Some(last) = self.history.last_acknowledged(partition) else {
            return;
        };
        // Often close to the end, where a replica that is away may have other records.
        let reach = if random::once_in(2) { last } else { last.min(10) };
        let offset = last + 1 - random::below(reach as u64 + 2) as i64;
        // With too few in-sync replicas, one that was away may be elected before it has heard of the deletion, as in
        // Kafka.
        if self.try_to_delete(partition, offset).await && self.has_enough_in_sync(partition).await {
            self.history.deleted_below(partition, offset);
        }
    }

    /// For scenarios, in which an acknowledged deletion must hold even if some replicas are away.
    pub async fn delete_below(&mut self, partition: Partition, offset: i64) {
        if self.try_to_delete(partition, offset).await {
            self.history.deleted_below(partition, offset);
        }
    }

    /// Asks the leader, because the metadata of other brokers may be older. Even the leader stops waiting for a fenced
    /// follower a moment before its metadata shows that, so only replicas that answer are counted.
    async fn has_enough_in_sync(&mut self, partition: Partition) -> bool {
        let leader = self.client.leader(partition.index).await;
        let topics = self.client.metadata_of(leader).await.map(|metadata| metadata.topics);
        let mut partitions = topics.iter().flatten().flat_map(|topic| &topic.partitions);
        let known = partitions.find(|known| known.partition_index == partition.index);
        let mut answering = 0;
        for replica in known.iter().flat_map(|known| &known.isr_nodes) {
            answering += usize::from(self.client.metadata_of(*replica).await.is_ok());
        }
        answering >= brokers().len().min(HIGHEST_MIN_ISR.load(Ordering::Relaxed))
    }

    /// Returns whether the deletion was acknowledged.
    pub async fn try_to_delete(&mut self, partition: Partition, offset: i64) -> bool {
        self.history.delete_below(partition, offset);
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: partition.topic.name.into(),
                ottla_mirror_source: None,
                partitions: vec![DeleteRecordsPartition {
                    partition_index: partition.index,
                    offset,
                    ottla_accepted_loss: None,
                }],
            }],
            timeout_ms: 3_000,
        };
        let leader = self.client.leader(partition.index).await;
        let answer: Result<DeleteRecordsResponse, _> = self.client.ask(leader, &request, 2).await;
        let code = answer
            .ok()
            .and_then(|answer| Some(answer.topics.first()?.partitions.first()?.error_code));
        if code != Some(0) {
            self.client.forget_leaders();
        }
        self.history.note(format_args!(
            "records of {partition} below {offset} are deleted: {code:?}"
        ));
        code == Some(0)
    }

    /// Waits until the leader shows a loss, and accepts what it shows until nothing is at stake, as `ottla partitions
    /// accept-loss` does.
    pub async fn accept_loss(&mut self, partition: Partition) {
        // The administrator's own client knows only the leaders of its topic.
        let mut client = Client::new("admin", partition.topic.name);
        let mut has_seen_loss = false;
        loop {
            match Admin::send_loss(&mut client, partition, AcceptedLoss::default()).await {
                Some(loss) if !loss.damaged.is_empty() || loss.lost_end_from >= 0 => {
                    has_seen_loss = true;
                    self.history.note(format_args!("{partition} gives up {loss:?}"));
                    let range = |&LostRange { start, end }| AcceptedRange { start, end };
                    let accepted = AcceptedLoss {
                        damaged: loss.damaged.iter().map(range).collect(),
                        lost_end_from: loss.lost_end_from,
                        lost_end_until: loss.lost_end_until,
                    };
                    Admin::send_loss(&mut client, partition, accepted).await;
                }
                Some(_) if has_seen_loss => return,
                _ => client.forget_leaders(),
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Returns what was at stake before, or `None` if the leader does not tell.
    async fn send_loss(client: &mut Client, partition: Partition, accepted: AcceptedLoss) -> Option<Box<LossAtStake>> {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: partition.topic.name.into(),
                ottla_mirror_source: None,
                partitions: vec![DeleteRecordsPartition {
                    partition_index: partition.index,
                    offset: 0,
                    ottla_accepted_loss: Some(Box::new(accepted)),
                }],
            }],
            timeout_ms: 3_000,
        };
        let leader = client.leader(partition.index).await;
        let mut answer: DeleteRecordsResponse = client.ask(leader, &request, 2).await.ok()?;
        answer.topics.pop()?.partitions.pop()?.ottla_loss
    }

    /// Reassigns one partition to two or three replicas in random order.
    async fn move_one(&mut self) {
        let topic = ALL[random::below(ALL.len() as u64) as usize];
        let partition = topic.partition(random::below(topic.partitions as u64) as i32);
        let mut replicas: Vec<i32> = brokers().iter().map(|node| (*node).into()).collect();
        for index in (1..replicas.len()).rev() {
            replicas.swap(index, random::below(index as u64 + 1) as usize);
        }
        replicas.truncate(2 + random::below(2) as usize);
        self.move_to(partition, &replicas).await;
    }

    /// Reassigns one partition, and does not wait until that is done.
    pub async fn move_to(&mut self, partition: Partition, replicas: &[i32]) {
        let moved = self
            .assign(vec![(partition.topic.name.into(), partition.index)], replicas)
            .await;
        self.history
            .note(format_args!("{partition} moves to {replicas:?}: {moved:?}"));
    }

    /// Reassigns all partitions, and waits until that is done.
    pub async fn move_all_to(&mut self, replicas: &[i32]) {
        loop {
            if let Some(mut partitions) = self.partitions().await {
                // Replicas are listed while they are still being added. As in Kafka, a move that replaces such a one
                // may never end.
                let is_in_sync = partitions
                    .iter()
                    .all(|(_, partition)| partition.isr_nodes.len() == replicas.len());
                partitions.retain(|(_, partition)| partition.replica_nodes != replicas);
                if partitions.is_empty() && is_in_sync {
                    return;
                }
                let names = partitions.into_iter();
                let names = names.map(|(topic, partition)| (topic, partition.partition_index));
                self.assign(names.collect(), replicas).await;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Returns the first error code, or `None` if there was no answer.
    async fn assign(&mut self, partitions: Vec<(String, i32)>, replicas: &[i32]) -> Option<i16> {
        let topics = partitions.into_iter().map(|(topic, index)| ReassignableTopic {
            name: topic.as_str().into(),
            partitions: vec![ReassignablePartition {
                partition_index: index,
                replicas: Some(replicas.to_vec()),
            }],
        });
        let request = AlterPartitionReassignmentsRequest {
            topics: topics.collect(),
            ..Default::default()
        };
        let answer: Result<AlterPartitionReassignmentsResponse, _> =
            self.client.ask(Client::anybody(), &request, 0).await;
        let answer = answer.ok().filter(|answer| answer.error_code == 0)?;
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let mut codes = partitions.map(|partition| partition.error_code);
        Some(codes.find(|code| *code != 0).unwrap_or(0))
    }

    /// All partitions of the cluster, including those of internal topics.
    pub async fn partitions(&mut self) -> Option<Vec<(String, MetadataResponsePartition)>> {
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let answer: MetadataResponse = self.client.ask(Client::anybody(), &request, 9).await.ok()?;
        let known = |name: &str| {
            ALL.iter().chain(&MIRRORED).any(|topic| topic.name == name)
                || name == LARGE.name
                || INTERNAL.contains(&name)
                || name == REMOTE_LOG_METADATA
                || self.others.contains(&name)
        };
        let topics = answer
            .topics
            .into_iter()
            .map(|topic| (topic.name.clone().unwrap_or_default().to_string(), topic));
        let topics = topics.filter(|(name, _)| known(name));
        let all = topics.flat_map(|(name, topic)| {
            let partitions = topic.partitions.into_iter();
            partitions.map(move |partition| (name.clone(), partition))
        });
        Some(all.collect())
    }

    /// Notes the leader and ISR of each partition, to help find the cause of a failure.
    pub async fn describe(&mut self) {
        self.others.extend([again::NAME, LONG.name]);
        let partitions = timeout(Duration::from_secs(10), self.partitions()).await;
        let Ok(Some(partitions)) = partitions else {
            return self.history.note("nobody tells who leads");
        };
        for (topic, partition) in partitions {
            self.history.note(format_args!(
                "{topic}-{}: leader {} of epoch {}, in sync {:?} of {:?}, error {}",
                partition.partition_index,
                partition.leader_id,
                partition.leader_epoch,
                partition.isr_nodes,
                partition.replica_nodes,
                partition.error_code
            ));
        }
    }

    /// Puts every partition on all brokers with `leader` as its leader, and waits until all replicas are in sync.
    pub async fn let_lead(&mut self, leader: i32) {
        let others = brokers().iter().map(|node| i32::from(*node));
        let replicas: Vec<i32> = [leader]
            .into_iter()
            .chain(others.filter(|node| *node != leader))
            .collect();
        loop {
            let Some(partitions) = self.partitions().await else {
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            let names = |wrong: &dyn Fn(&MetadataResponsePartition) -> bool| -> Vec<(String, i32)> {
                let wrong = partitions.iter().filter(|(_, partition)| wrong(partition));
                wrong
                    .map(|(topic, partition)| (topic.clone(), partition.partition_index))
                    .collect()
            };
            let elsewhere = names(&|partition| partition.replica_nodes != replicas);
            let led_by_others = names(&|partition| partition.leader_id != leader);
            let behind = names(&|partition| partition.isr_nodes.len() != replicas.len());
            if elsewhere.is_empty() && led_by_others.is_empty() && behind.is_empty() {
                return;
            }
            self.history.note(format_args!(
                "{leader} is to lead: replicas elsewhere {elsewhere:?}, others lead {led_by_others:?}, not in sync {behind:?}"
            ));
            if !elsewhere.is_empty() {
                self.assign(elsewhere, &replicas).await;
            } else if behind.is_empty() {
                self.elect().await;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Aborts the open transactions of a partition, as `kafka-transactions abort` does.
    pub async fn abort_transactions(&mut self, partition: Partition) {
        let leader = self.client.leader(partition.index).await;
        let partition = (partition.topic.name, partition.index);
        let open = self.open_transactions(leader, partition).await;
        self.abort(leader, partition, &open.unwrap_or_default()).await;
    }

    /// Aborts this transaction on a single node. Returns `true` if it had ended already.
    pub async fn try_to_abort(&mut self, open: &Open) -> bool {
        let partition = (open.topic.as_str(), open.index);
        let Some(mut found) = self.open_transactions(1, partition).await else {
            return false;
        };
        found.retain(|found| {
            (found.producer_id, found.current_txn_start_offset) == (open.producer_id, open.first_offset)
        });
        self.abort(1, partition, &found).await;
        found.is_empty()
    }

    /// `None` if the leader does not tell.
    async fn open_transactions(&mut self, leader: i32, (name, index): (&str, i32)) -> Option<Vec<ProducerState>> {
        let request = DescribeProducersRequest {
            topics: vec![TopicRequest {
                name: name.into(),
                partition_indexes: vec![index],
            }],
        };
        let mut answer: DescribeProducersResponse = self.client.ask(leader, &request, 0).await.ok()?;
        let mut partition = answer
            .topics
            .pop()?
            .partitions
            .pop()
            .filter(|found| found.error_code == 0)?;
        partition
            .active_producers
            .retain(|producer| producer.current_txn_start_offset >= 0);
        Some(partition.active_producers)
    }

    async fn abort(&mut self, leader: i32, (name, index): (&str, i32), producers: &[ProducerState]) {
        let markers = producers.iter().map(|producer| WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            coordinator_epoch: producer.coordinator_epoch,
            topics: vec![WritableTxnMarkerTopic {
                name: name.into(),
                partition_indexes: vec![index],
            }],
            ..Default::default()
        });
        let markers = markers.collect();
        // The result is ignored, because the caller looks at the partition again.
        let _: Result<WriteTxnMarkersResponse, _> =
            self.client.ask(leader, &WriteTxnMarkersRequest { markers }, 1).await;
    }

    /// Requests an unclean election for all partitions that have no leader.
    pub async fn elect_unclean(&mut self, broker: i32) {
        self.ask_for_elections(broker, 1).await;
    }

    /// Requests a preferred leader election every few milliseconds. It never returns.
    pub async fn keep_electing(mut self) {
        loop {
            self.elect().await;
            sleep(Duration::from_millis(random::below(20))).await;
        }
    }

    /// Requests a preferred leader election for all partitions.
    pub async fn elect(&mut self) {
        self.ask_for_elections(Client::anybody(), 0).await;
    }

    async fn ask_for_elections(&mut self, broker: i32, election_type: i8) {
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions: None,
            timeout_ms: 3_000,
        };
        // The result is ignored, because the caller checks the metadata.
        let _: Result<ElectLeadersResponse, _> = self.client.ask(broker, &request, 2).await;
    }
}
