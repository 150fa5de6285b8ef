//! A group member with the classic protocol: joins, assigns partitions if it is the leader, sends heartbeats, and
//! leaves.
//!
//! In a rebalance, all members give up their partitions and send JoinGroup. The coordinator picks one as the group
//! leader and gives it all subscriptions. The leader sends the assignment with its SyncGroup request, and each member
//! gets its part in the SyncGroup response. Heartbeats follow until their response announces the next rebalance.

use crate::client::Client;
use crate::client::consumer::member::{Coordinator, Member, ask};
use crate::client::consumer::range::MemberSubscription;
use crate::client::consumer::settings::ConsumerSettings;
use crate::client::consumer::{ConsumerEvent, range};
use crate::client::coordinators::is_retriable;
use crate::client::failure::ClientError;
use crate::client::link::Link;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_messages::leave_group_response::LeaveGroupResponse;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::wire::Reader;
use ottla_messages::writer::Writer;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const PROTOCOL_TYPE: &str = "consumer";
/// The only assignor that this consumer offers.
const ASSIGNOR: &str = "range";

/// Version of the consumer protocol in the members' metadata.
const PROTOCOL_VERSION: i16 = 3;

/// Additional time to wait for the coordinator's response, which arrives only after the rebalance.
const MARGIN: Duration = Duration::from_secs(5);

/// Result of a rebalance.
pub struct Joined {
    pub assigned: Vec<(CompactString, i32)>,
    /// Number of partitions of each topic. Only the group leader has it, because it must start a rebalance when topics
    /// get more partitions.
    pub counted: Option<BTreeMap<CompactString, usize>>,
}

/// Returns the number of partitions of each topic. Unknown topics have none, and those with another error are left out.
pub async fn count(
    client: &mut Client,
    topics: Vec<CompactString>,
) -> Result<BTreeMap<CompactString, usize>, ClientError> {
    let response = client.metadata("metadata", Some(topics), false).await?;
    let counts = |code: i16| code == 0 || code == ErrorCode::UnknownTopicOrPartition.code();
    let topics = response.topics.into_iter().filter(|topic| counts(topic.error_code));
    Ok(topics
        .map(|topic| (topic.name.unwrap_or_default(), topic.partitions.len()))
        .collect())
}

impl Member {
    /// Joins the group, and repeats this until the member has an assignment.
    pub async fn join(&mut self, client: &mut Client, topics: &[CompactString]) -> Result<Joined, ClientError> {
        self.heartbeat_task.abort_all();
        loop {
            match self.try_to_join(client, topics).await {
                Ok(joined) => return Ok(joined),
                Err(failure) => self.recover(failure).await?,
            }
        }
    }

    /// Prepares another attempt after an error. Returns the error if another attempt would not help.
    async fn recover(&mut self, failure: ClientError) -> Result<(), ClientError> {
        match failure.code {
            ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired => return Ok(()),
            // The group has gone on without this member, so it joins as a new one.
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.id = CompactString::default();
                self.epoch.store(-1);
                return Ok(());
            }
            ErrorCode::CoordinatorLoadInProgress => {}
            code if code.is_retriable() => self.coordinator.forget(),
            _ => return Err(failure),
        }
        sleep(self.settings.retry_backoff).await;
        Ok(())
    }

    /// One round of JoinGroup and SyncGroup. On success, it starts the heartbeat task.
    ///
    /// A new member first gets MEMBER_ID_REQUIRED together with an id, and has to join again with that id (KIP-394).
    async fn try_to_join(&mut self, client: &mut Client, topics: &[CompactString]) -> Result<Joined, ClientError> {
        let node = self.coordinator.find(client).await?;
        let mut link = client.link(node, "joinGroup").await?;
        let timeout = self.settings.max_poll_interval + MARGIN;
        let joined = ask(&mut link, &self.join_request(topics), timeout).await?;
        if ErrorCode::from_code(joined.error_code) == ErrorCode::MemberIdRequired {
            self.id = joined.member_id;
            return Err(ClientError::new(ErrorCode::MemberIdRequired, ""));
        }
        ClientError::check(joined.error_code, None)?;
        self.id = joined.member_id.clone();
        self.epoch.store(joined.generation_id);
        let subscriptions = subscriptions(&joined);
        let counted = if joined.leader == joined.member_id {
            let mut topics: Vec<CompactString> = subscriptions
                .iter()
                .flat_map(|subscription| subscription.topics.clone())
                .collect();
            topics.sort();
            topics.dedup();
            Some(count(client, topics).await?)
        } else {
            None
        };
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.epoch.load(),
            member_id: self.id.clone(),
            group_instance_id: self.settings.instance.as_deref().map(CompactString::from),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(ASSIGNOR.into()),
            assignments: match &counted {
                // A static leader that returns to a stable group is told to keep the existing assignment (KIP-814).
                Some(counted) if !joined.skip_assignment => assignments(subscriptions, counted),
                _ => Vec::new(),
            },
        };
        let synced = ask(&mut link, &request, timeout).await?;
        ClientError::check(synced.error_code, None)?;
        self.heartbeat_task = Tasks::new();
        self.heartbeat_task.spawn(send_heartbeats(
            Route {
                link,
                client: client.another(),
                coordinator: self.coordinator.clone(),
            },
            self.heartbeat(),
            Arc::clone(&self.settings),
            Arc::clone(&self.polled),
            self.events.clone(),
        ));
        Ok(Joined {
            assigned: assigned(synced.assignment),
            counted,
        })
    }

    fn join_request(&self, topics: &[CompactString]) -> JoinGroupRequest {
        let subscription = ConsumerProtocolSubscription {
            topics: topics.to_vec(),
            generation_id: self.epoch.load(),
            ..ConsumerProtocolSubscription::default()
        };
        let milliseconds = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: milliseconds(self.settings.session_timeout),
            rebalance_timeout_ms: milliseconds(self.settings.max_poll_interval),
            member_id: self.id.clone(),
            group_instance_id: self.settings.instance.as_deref().map(CompactString::from),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: ASSIGNOR.into(),
                metadata: with_version(&subscription),
            }],
            reason: None,
        }
    }

    fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.epoch.load(),
            member_id: self.id.clone(),
            group_instance_id: self.settings.instance.as_deref().map(CompactString::from),
        }
    }

    /// Leaves the group. A static member stays until its session times out, because it may return soon.
    pub(super) async fn leave_classic(&mut self, client: &mut Client) {
        // If there is no response, the session times out.
        if let Some(node) = self.coordinator.known().filter(|_| self.settings.instance.is_none())
            && let Ok(mut link) = client.link(node, "leaveGroup").await
        {
            leave(&mut link, &self.heartbeat(), "the consumer is being closed").await;
        }
    }
}

async fn leave(link: &mut Link, member: &HeartbeatRequest, reason: &str) {
    let request = LeaveGroupRequest {
        group_id: member.group_id.clone(),
        member_id: member.member_id.clone(),
        members: vec![MemberIdentity {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            reason: Some(reason.into()),
        }],
    };
    let _: Option<std::io::Result<LeaveGroupResponse>> = link.ask(&request).await;
}

/// The heartbeat task's own connection to the coordinator.
struct Route {
    link: Link,
    /// Finds the coordinator again after it has moved.
    client: Client,
    coordinator: Coordinator,
}

/// Sends heartbeats until the consumer has to act, for example because of a rebalance.
/// If the application has not polled for `max.poll.interval.ms`, the member leaves the group (KIP-62).
async fn send_heartbeats(
    Route {
        mut link,
        mut client,
        coordinator,
    }: Route,
    request: HeartbeatRequest,
    settings: Arc<ConsumerSettings>,
    polled: Arc<Mutex<Instant>>,
    events: mpsc::Sender<ConsumerEvent>,
) {
    loop {
        sleep(settings.heartbeat_interval).await;
        let stuck = polled.lock().elapsed() > settings.max_poll_interval;
        if stuck {
            leave(&mut link, &request, "consumer poll timeout has expired.").await;
            break;
        }
        let answer: Option<std::io::Result<HeartbeatResponse>> = link.ask(&request).await;
        match answer.map(|answer| answer.map(|answer| ErrorCode::from_code(answer.error_code))) {
            Some(Ok(ErrorCode::None)) => {}
            // Usually REBALANCE_IN_PROGRESS. Joining again handles the other errors, too.
            Some(Ok(code)) if !is_retriable(code) => break,
            // The new coordinator has loaded this member from the log, so the member keeps its partitions.
            _ => link = coordinator.reconnect(&mut client, &link, settings.retry_backoff).await,
        }
    }
    // The consumer may have been closed.
    let _ = events.send(ConsumerEvent::Group).await;
}

/// Encodes a subscription or an assignment, with its version in front.
fn with_version(message: &impl Message) -> Bytes {
    let mut writer = Writer::with_capacity(256);
    writer.i16(PROTOCOL_VERSION);
    message.encode(&mut writer, PROTOCOL_VERSION);
    writer.into_bytes().unwrap_or_default()
}

/// Decodes a subscription or an assignment. A newer version is read as the latest known one, because versions only
/// append fields.
fn read_with_version<M: Message>(bytes: Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?.clamp(0, PROTOCOL_VERSION);
    M::decode(&mut reader, version).ok()
}

/// The subscriptions of all members. Only the response to the group leader contains them.
fn subscriptions(joined: &JoinGroupResponse) -> Vec<MemberSubscription> {
    let members = joined.members.iter().map(|member| {
        let subscription: Option<ConsumerProtocolSubscription> = read_with_version(member.metadata.clone());
        MemberSubscription {
            member: member.member_id.clone(),
            instance: member.group_instance_id.clone(),
            topics: subscription.map(|subscription| subscription.topics).unwrap_or_default(),
        }
    });
    members.collect()
}

fn assignments(
    subscriptions: Vec<MemberSubscription>,
    partitions: &BTreeMap<CompactString, usize>,
) -> Vec<SyncGroupRequestAssignment> {
    let assigned = range::assign(subscriptions, partitions).into_iter();
    assigned
        .map(|(member_id, assignment)| SyncGroupRequestAssignment {
            member_id,
            assignment: with_version(&assignment),
        })
        .collect()
}

/// The partitions in a SyncGroup response. An empty or unreadable assignment means none.
fn assigned(bytes: Bytes) -> Vec<(CompactString, i32)> {
    let assignment: ConsumerProtocolAssignment = read_with_version(bytes).unwrap_or_default();
    let mut all = Vec::new();
    for topic in assignment.assigned_partitions {
        all.extend(
            topic
                .partitions
                .iter()
                .map(|partition| (topic.topic.clone(), *partition)),
        );
    }
    all
}
