//! A group member with the consumer protocol (KIP-848). Its heartbeats contain its subscription and its partitions,
//! and the responses contain its assignment.
//!
//! The coordinator computes the assignment, so there is no group leader. A background task sends empty heartbeats. When
//! a response contains an assignment, the task ends, and the consumer calls `Member::reconcile` to act on it.

use crate::client::Client;
use crate::client::consumer::ConsumerEvent;
use crate::client::consumer::member::{Coordinator, Epoch, Member, ask};
use crate::client::consumer::settings::ConsumerSettings;
use crate::client::coordinators::is_retriable;
use crate::client::failure::ClientError;
use crate::client::link::Link;
use compact_str::CompactString;
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_messages::consumer_group_heartbeat_response::{Assignment, ConsumerGroupHeartbeatResponse};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks};
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Member epochs with a special meaning: the member joins, leaves, or leaves temporarily as a static member.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
const IS_AWAY: i32 = -2;

/// Minimum time between heartbeats, in case the coordinator returns 0.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

const NOT_SUPPORTED: &str = "The cluster does not support the new CONSUMER group protocol. Set group.protocol=classic on the consumer configs \
                             to revert to the CLASSIC protocol until the cluster is upgraded.";

/// Partitions by topic name.
pub type Partitions = BTreeSet<(CompactString, i32)>;

/// What the group wants the member to do.
pub enum Target {
    /// Own exactly these partitions.
    Have(Partitions),
    /// The group has assigned all partitions of this member to others, so the member must join again.
    Begin,
}

/// Names of the topics whose partitions can be assigned.
type Names = BTreeMap<Uuid, CompactString>;

impl Member {
    /// Sends the subscription and the owned partitions. Retries until there is an answer.
    pub async fn reconcile(
        &mut self,
        client: &mut Client,
        topics: &[CompactString],
        owned: &Partitions,
    ) -> Result<Target, ClientError> {
        self.heartbeat_task.abort_all();
        if self.id.is_empty() {
            self.id = new_id()?;
            self.epoch.store(JOINS);
        }
        loop {
            // A member must give up all its partitions before it joins anew.
            if self.epoch.load() == JOINS && !owned.is_empty() {
                return Ok(Target::Begin);
            }
            match self.try_to_reconcile(client, topics, owned).await {
                Ok(target) => return Ok(Target::Have(target)),
                Err(failure) => match failure.code {
                    ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => self.epoch.store(JOINS),
                    ErrorCode::CoordinatorLoadInProgress => {}
                    ErrorCode::UnsupportedVersion => return Err(ClientError::new(failure.code, NOT_SUPPORTED)),
                    code if code.is_retriable() => self.coordinator.forget(),
                    _ => return Err(failure),
                },
            }
            sleep(self.settings.retry_backoff).await;
        }
    }

    /// Sends one heartbeat with the member's full state, and starts the heartbeat task. A response without an
    /// assignment means no change.
    async fn try_to_reconcile(
        &mut self,
        client: &mut Client,
        topics: &[CompactString],
        owned: &Partitions,
    ) -> Result<Partitions, ClientError> {
        let names = names(client, topics).await?;
        let node = self.coordinator.find(client).await?;
        let mut link = client.link(node, "consumerGroupHeartbeat").await?;
        let whole = self.whole_heartbeat(topics, owned, &names);
        let timeout = self.settings.client.request_timeout;
        let answer = ask(&mut link, &whole, timeout).await?;
        ClientError::check(answer.error_code, answer.error_message.as_deref())?;
        self.epoch.store(answer.member_epoch);
        let mut assigned = answer.assignment.iter().flat_map(|response| &response.topic_partitions);
        let lacks_names = assigned.any(|topic| !names.contains_key(&topic.topic_id));
        if lacks_names {
            client.prefer_another_broker();
        }
        self.heartbeat_task = Tasks::new();
        let heartbeat_task = HeartbeatTask {
            link,
            client: client.another(),
            coordinator: self.coordinator.clone(),
            request: self.empty_heartbeat(),
            epoch: self.epoch.clone(),
            settings: Arc::clone(&self.settings),
            polled: Arc::clone(&self.polled),
            events: self.events.clone(),
            lacks_names,
        };
        self.heartbeat_task
            .spawn(heartbeat_task.send_heartbeats(interval_of(&answer)));
        Ok(match answer.assignment {
            Some(assignment) => named(assignment, &names),
            None => owned.clone(),
        })
    }

    /// A heartbeat without changes.
    fn empty_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch.load(),
            instance_id: self.settings.instance.as_deref().map(CompactString::from),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// A heartbeat with subscription and owned partitions, as the coordinator needs it for joining and after errors.
    fn whole_heartbeat(
        &self,
        topics: &[CompactString],
        owned: &Partitions,
        names: &Names,
    ) -> ConsumerGroupHeartbeatRequest {
        let owned_of = |topic: &CompactString| -> Vec<i32> {
            let partitions = owned.iter().filter(|(name, _)| name == topic);
            partitions.map(|(_, index)| *index).collect()
        };
        let topic_partitions = names.iter().map(|(topic_id, name)| TopicPartitions {
            topic_id: *topic_id,
            partitions: owned_of(name),
        });
        ConsumerGroupHeartbeatRequest {
            rack_id: self.settings.rack.as_deref().map(CompactString::from),
            rebalance_timeout_ms: i32::try_from(self.settings.max_poll_interval.as_millis()).unwrap_or(i32::MAX),
            subscribed_topic_names: Some(topics.to_vec()),
            server_assignor: self.settings.remote_assignor.as_deref().map(CompactString::from),
            topic_partitions: Some(topic_partitions.filter(|topic| !topic.partitions.is_empty()).collect()),
            ..self.empty_heartbeat()
        }
    }

    /// Sends the last heartbeat. A static member only says that it is away, and keeps its partitions until its session
    /// ends.
    pub(super) async fn send_leave_heartbeat(&mut self, client: &mut Client) {
        // If there is no response, the session times out.
        if let Some(node) = self.coordinator.known()
            && let Ok(mut link) = client.link(node, "consumerGroupHeartbeat").await
        {
            leave(&mut link, self.empty_heartbeat()).await;
        }
    }
}

async fn leave(link: &mut Link, mut member: ConsumerGroupHeartbeatRequest) {
    member.member_epoch = match member.instance_id {
        Some(_) => IS_AWAY,
        None => LEAVES,
    };
    let _: Option<std::io::Result<ConsumerGroupHeartbeatResponse>> = link.ask(&member).await;
}

/// The coordinator determines the time between heartbeats.
fn interval_of(answer: &ConsumerGroupHeartbeatResponse) -> Duration {
    milliseconds(answer.heartbeat_interval_ms).max(MIN_INTERVAL)
}

/// A random member id. The client chooses it, and keeps it when it joins again (KIP-1082).
pub(super) fn new_id() -> Result<CompactString, ClientError> {
    let mut bytes = [0; 16];
    let filled = system::fill_random(&mut bytes);
    filled.map_err(|error| ClientError::general(&error.to_string()))?;
    Ok(CompactString::from(Uuid::from_random(bytes).to_string()))
}

async fn names(client: &mut Client, topics: &[CompactString]) -> Result<Names, ClientError> {
    let response = client.metadata("metadata", Some(topics.to_vec()), false).await?;
    let topics = response.topics.into_iter().filter(|topic| topic.error_code == 0);
    Ok(topics.filter_map(|topic| Some((topic.topic_id, topic.name?))).collect())
}

/// Converts topic ids to names. Unknown topics are left out, and the next heartbeat tells the group that the member
/// does not own them.
fn named(assignment: Assignment, names: &Names) -> Partitions {
    let mut all = Partitions::new();
    for topic in assignment.topic_partitions {
        if let Some(name) = names.get(&topic.topic_id) {
            all.extend(topic.partitions.iter().map(|index| (name.clone(), *index)));
        }
    }
    all
}

/// The heartbeat task. It ends when the consumer has to act: after a new assignment, an error, or too long without
/// `poll`.
struct HeartbeatTask {
    link: Link,
    client: Client,
    coordinator: Coordinator,
    request: ConsumerGroupHeartbeatRequest,
    epoch: Epoch,
    settings: Arc<ConsumerSettings>,
    polled: Arc<Mutex<Instant>>,
    events: mpsc::Sender<ConsumerEvent>,
    /// Whether the assignment has a topic that the consumer's broker did not know.
    lacks_names: bool,
}

impl HeartbeatTask {
    async fn send_heartbeats(mut self, mut interval: Duration) {
        loop {
            sleep(interval).await;
            let stuck = self.polled.lock().elapsed() > self.settings.max_poll_interval;
            if stuck {
                leave(&mut self.link, self.request).await;
                self.epoch.store(JOINS);
                break;
            }
            self.request.member_epoch = self.epoch.load();
            let answer: Option<std::io::Result<ConsumerGroupHeartbeatResponse>> = self.link.ask(&self.request).await;
            match answer {
                Some(Ok(answer)) if answer.error_code == 0 => {
                    self.epoch.store(answer.member_epoch);
                    interval = interval_of(&answer);
                    if answer.assignment.is_some() {
                        break;
                    }
                    // The coordinator repeats the assignment only for a whole heartbeat. If the queue is full, the next
                    // beat asks.
                    if self.lacks_names {
                        let _ = self.events.try_send(ConsumerEvent::Group);
                    }
                }
                Some(Ok(answer)) if !is_retriable(ErrorCode::from_code(answer.error_code)) => break,
                _ => {
                    let pause = self.settings.retry_backoff;
                    self.link = self.coordinator.reconnect(&mut self.client, &self.link, pause).await;
                }
            }
        }
        // The consumer may have been closed.
        let _ = self.events.send(ConsumerEvent::Group).await;
    }
}
