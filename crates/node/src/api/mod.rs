//! One file per Kafka API, named as Kafka names it, and the table `APIS` that maps API keys to handlers. ApiVersions
//! reports the versions in this table.
//!
//! Begin with `answer`. It reads the request header, finds the API in the table, decodes the request, calls the
//! `handle` function of the API's file, and encodes what that returns. `heartbeat.rs` is a short example of a handler,
//! and `create_topics.rs` of one that passes its request to the controller.
//!
//! A handler checks the client's permissions itself, through its `Context`. Only for APIs that are marked `Controller`
//! in the table is that done here. Errors are normally part of the response. A handler that may also close the
//! connection returns a `Reply`, or a `Result` with the error `Stopped`.
//!
//! To add an API, write its file and add a line to the table.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod add_raft_voter;
pub(crate) mod allocate_producer_ids;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
pub(crate) mod assign_replicas_to_dirs;
pub(crate) mod begin_quorum_epoch;
pub(crate) mod broker_heartbeat;
pub(crate) mod broker_registration;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod controller_registration;
pub(crate) mod create_acls;
pub(crate) mod create_delegation_token;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_share_group_state;
pub(crate) mod delete_topics;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_delegation_token;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod end_quorum_epoch;
pub(crate) mod end_txn;
pub(crate) mod envelope;
pub(crate) mod expire_delegation_token;
pub(crate) mod fetch;
pub(crate) mod fetch_metadata_log;
pub(crate) mod fetch_snapshot;
pub(crate) mod find_coordinator;
pub(crate) mod get_telemetry_subscriptions;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod initialize_share_group_state;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod list_transactions;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod push_telemetry;
pub(crate) mod read_share_group_state;
pub(crate) mod read_share_group_state_summary;
pub(crate) mod remove_raft_voter;
pub(crate) mod renew_delegation_token;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod sync_group;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
pub(crate) mod update_raft_voter;
pub(crate) mod vote;
pub(crate) mod write_share_group_state;
pub(crate) mod write_txn_markers;

use crate::quorum::active_controller::Stopped;
use crate::services::{Metadata, Services};
use crate::session::access::Access;
use crate::session::answer::Answer;
use crate::session::clients::{ClientName, event};
use crate::session::context::Context;
use crate::session::memory;
use crate::session::memory::LARGE_FRAME;
use crate::session::outcome::{Outcome, Reply, encoded};
use crate::session::peer::Peer;
use bytes::Bytes;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_messages::envelope_request::EnvelopeRequest;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::Writer;
use ottla_messages::{Failing, Mentions, Message};
use ottla_system::{Instant, Lane, aside};
use ottla_types::ErrorCode;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use ottla_types::protocol::client_event::ClientEventKind;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Once};
use std::task::{self, Poll};

/// Which listeners serve an API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ServedOn {
    /// Only the listeners of a broker.
    Broker,
    /// Only the listeners in `controller.listener.names`. The client needs ClusterAction on the cluster.
    Controller,
    Both,
}

/// A request that was decoded and is being handled.
type Answering<'a> = Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

/// One API of Kafka's protocol: its versions, the listeners that serve it, and its handler.
pub struct Api {
    pub key: i16,
    /// The request's name, as in the protocol.
    name: &'static str,
    /// Versions that ApiVersions reports.
    pub advertised: (i16, i16),
    /// First version that this node accepts. Produce advertises v0 but accepts only later versions: old producers look
    /// for v0 but do not send it.
    first_served: i16,
    /// First version with compact strings and tagged fields (KIP-482). It also decides the format of the request
    /// header.
    first_flexible: i16,
    on: ServedOn,
    /// Decodes the request after its header, and returns the future that runs the handler.
    run: fn(&Services, Context, Reader) -> Result<Answering<'_>, DecodeError>,
}

impl Api {
    /// Whether a listener serves this API. `controller` says whether it is a listener of the controller.
    pub fn is_on(&self, controller: bool) -> bool {
        match self.on {
            ServedOn::Both => true,
            ServedOn::Broker => !controller,
            ServedOn::Controller => controller,
        }
    }

    /// First and last version to advertise. The last one may be unstable if `unstable.api.versions.enable` is set.
    pub fn versions(&self, metadata: &Metadata) -> (i16, i16) {
        let (first, last) = self.advertised;
        let unstable = UNSTABLE.iter().find(|(key, _)| *key == self.key);
        match unstable.filter(|_| metadata.config().unstable_api_versions()) {
            Some((_, unstable)) => (first, *unstable),
            None => (first, last),
        }
    }

    /// Whether a request of this version is accepted. That is not quite what is advertised: see `first_served`.
    fn serves(&self, version: i16, metadata: &Metadata) -> bool {
        let stable = (self.first_served..=self.advertised.1).contains(&version);
        stable || version > self.advertised.1 && version <= self.versions(metadata).1
    }
}

/// Calls a handler. Requests that only other nodes send to a controller need ClusterAction on the cluster; that is
/// checked here, so that no handler has to.
macro_rules! serve {
    (Controller, $cx:ident, $answering:expr) => {
        if $cx.allows(Operation::ClusterAction, Resource::Cluster) {
            $answering.await
        } else {
            Refusable::refused(ErrorCode::ClusterAuthorizationFailed)
        }
    };
    ($on:ident, $cx:ident, $answering:expr) => {
        $answering.await
    };
}

/// One group of services, for a handler. Only Envelope takes all `services`, because it dispatches another request.
macro_rules! group {
    ($services:ident, services) => {
        $services
    };
    ($services:ident, $group:ident) => {
        &$services.$group
    };
}

/// Builds the table. Each line names the listeners, the handler with its groups of services, the request, and the
/// advertised versions.
macro_rules! apis {
    ($($on:ident $module:ident($($group:ident),*) $schema:ident::$request:ident $first:literal..=$last:literal;)*) => {
        /// All APIs that this program serves, with the versions that ApiVersions advertises.
        pub static APIS: &[Api] = &[$({
            use ottla_messages::$schema::$request as Request;
            Api {
                key: Request::KEY,
                name: stringify!($request),
                advertised: ($first, $last),
                first_served: Request::FIRST_VERSION,
                first_flexible: Request::FIRST_FLEXIBLE,
                on: ServedOn::$on,
                run: |_services, mut cx, mut reader| {
                    let request = Request::decode(&mut reader, cx.prefix.version)?;
                    cx.note_request(&request);
                    Ok(Box::pin(async move {
                        let mut answer = None;
                        let pause_ms = cx.timed(pin!(async {
                            answer = Some(serve!($on, cx, $module::handle(&cx, $(group!(_services, $group),)* request)));
                        })).await;
                        let answer = answer.expect("the handler has finished");
                        IntoOutcome::<<Request as ottla_messages::Request>::Answer>::into_outcome(answer, &cx, pause_ms)
                    }))
                },
            }
        }),*];
    };
}

apis! {
    Broker produce(metadata, partitions, coordinators) produce_request::ProduceRequest 0..=13;
    Broker fetch(services) fetch_request::FetchRequest 4..=18;
    Broker list_offsets(metadata, partitions) list_offsets_request::ListOffsetsRequest 1..=11;
    Broker metadata(metadata, controller) metadata_request::MetadataRequest 0..=13;
    Both sasl_handshake() sasl_handshake_request::SaslHandshakeRequest 0..=1;
    Both sasl_authenticate() sasl_authenticate_request::SaslAuthenticateRequest 0..=2;
    Both api_versions(process, metadata, controller) api_versions_request::ApiVersionsRequest 0..=5;
    Both create_topics(controller) create_topics_request::CreateTopicsRequest 2..=7;
    Both delete_topics(controller) delete_topics_request::DeleteTopicsRequest 1..=6;
    Broker delete_records(metadata, partitions) delete_records_request::DeleteRecordsRequest 0..=2;
    Broker init_producer_id(metadata, coordinators) init_producer_id_request::InitProducerIdRequest 0..=5;
    Broker add_partitions_to_txn(metadata, coordinators) add_partitions_to_txn_request::AddPartitionsToTxnRequest 0..=5;
    Broker add_offsets_to_txn(metadata, controller, coordinators) add_offsets_to_txn_request::AddOffsetsToTxnRequest 0..=4;
    Broker end_txn(metadata, coordinators) end_txn_request::EndTxnRequest 0..=5;
    Broker offset_for_leader_epoch(metadata, partitions) offset_for_leader_epoch_request::OffsetForLeaderEpochRequest 2..=4;
    Both describe_configs(process, metadata) describe_configs_request::DescribeConfigsRequest 1..=4;
    Both alter_configs(metadata, controller) alter_configs_request::AlterConfigsRequest 0..=2;
    Broker alter_replica_log_dirs(metadata, partitions) alter_replica_log_dirs_request::AlterReplicaLogDirsRequest 1..=2;
    Broker describe_log_dirs(metadata, partitions) describe_log_dirs_request::DescribeLogDirsRequest 1..=5;
    Both describe_acls(metadata, security) describe_acls_request::DescribeAclsRequest 1..=3;
    Both create_acls(controller, security) create_acls_request::CreateAclsRequest 1..=3;
    Both delete_acls(controller, security) delete_acls_request::DeleteAclsRequest 1..=3;
    Both create_partitions(controller) create_partitions_request::CreatePartitionsRequest 0..=3;
    Both create_delegation_token(controller) create_delegation_token_request::CreateDelegationTokenRequest 1..=3;
    Both renew_delegation_token(controller) renew_delegation_token_request::RenewDelegationTokenRequest 1..=2;
    Both expire_delegation_token(controller) expire_delegation_token_request::ExpireDelegationTokenRequest 1..=2;
    Both describe_delegation_token(metadata) describe_delegation_token_request::DescribeDelegationTokenRequest 1..=3;
    Both elect_leaders(controller) elect_leaders_request::ElectLeadersRequest 0..=2;
    Both incremental_alter_configs(process, metadata, controller) incremental_alter_configs_request::IncrementalAlterConfigsRequest 0..=1;
    Both alter_partition_reassignments(controller) alter_partition_reassignments_request::AlterPartitionReassignmentsRequest 0..=1;
    Both list_partition_reassignments(controller) list_partition_reassignments_request::ListPartitionReassignmentsRequest 0..=0;
    Broker describe_client_quotas(metadata) describe_client_quotas_request::DescribeClientQuotasRequest 0..=1;
    Both alter_client_quotas(controller) alter_client_quotas_request::AlterClientQuotasRequest 0..=1;
    Both describe_user_scram_credentials(metadata) describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest 0..=0;
    Both alter_user_scram_credentials(controller) alter_user_scram_credentials_request::AlterUserScramCredentialsRequest 0..=0;
    Both describe_quorum(controller) describe_quorum_request::DescribeQuorumRequest 0..=2;
    Both update_features(controller) update_features_request::UpdateFeaturesRequest 0..=2;
    Both describe_cluster(services) describe_cluster_request::DescribeClusterRequest 0..=2;
    Broker describe_producers(metadata, partitions) describe_producers_request::DescribeProducersRequest 0..=0;
    Broker describe_transactions(metadata, coordinators) describe_transactions_request::DescribeTransactionsRequest 0..=0;
    Broker list_transactions(coordinators) list_transactions_request::ListTransactionsRequest 0..=2;
    Both unregister_broker(controller) unregister_broker_request::UnregisterBrokerRequest 0..=0;
    Both unregister_controller(controller) unregister_controller_request::UnregisterControllerRequest 0..=0;
    Both add_raft_voter(controller) add_raft_voter_request::AddRaftVoterRequest 0..=1;
    Both remove_raft_voter(controller) remove_raft_voter_request::RemoveRaftVoterRequest 0..=0;
    Controller fetch_metadata_log(controller) fetch_request::FetchRequest 4..=18;
    Controller update_raft_voter(controller) update_raft_voter_request::UpdateRaftVoterRequest 0..=0;
    Controller vote(controller) vote_request::VoteRequest 0..=2;
    Controller begin_quorum_epoch(controller) begin_quorum_epoch_request::BeginQuorumEpochRequest 0..=1;
    Controller end_quorum_epoch(controller) end_quorum_epoch_request::EndQuorumEpochRequest 0..=1;
    Controller alter_partition(controller) alter_partition_request::AlterPartitionRequest 2..=3;
    Controller envelope(services) envelope_request::EnvelopeRequest 0..=0;
    Controller fetch_snapshot(controller) fetch_snapshot_request::FetchSnapshotRequest 0..=1;
    Controller broker_registration(process, controller) broker_registration_request::BrokerRegistrationRequest 0..=4;
    Controller broker_heartbeat(controller) broker_heartbeat_request::BrokerHeartbeatRequest 0..=2;
    Controller allocate_producer_ids(controller) allocate_producer_ids_request::AllocateProducerIdsRequest 0..=0;
    Controller controller_registration(controller) controller_registration_request::ControllerRegistrationRequest 0..=0;
    Controller assign_replicas_to_dirs(controller) assign_replicas_to_dirs_request::AssignReplicasToDirsRequest 0..=0;
    Broker offset_commit(metadata, coordinators) offset_commit_request::OffsetCommitRequest 2..=10;
    Broker offset_fetch(metadata, coordinators) offset_fetch_request::OffsetFetchRequest 1..=10;
    Broker find_coordinator(metadata, controller, coordinators) find_coordinator_request::FindCoordinatorRequest 0..=6;
    Broker join_group(process, coordinators) join_group_request::JoinGroupRequest 0..=9;
    Broker heartbeat(coordinators) heartbeat_request::HeartbeatRequest 0..=4;
    Broker leave_group(coordinators) leave_group_request::LeaveGroupRequest 0..=5;
    Broker sync_group(coordinators) sync_group_request::SyncGroupRequest 0..=5;
    Broker describe_groups(coordinators) describe_groups_request::DescribeGroupsRequest 0..=6;
    Broker list_groups(coordinators) list_groups_request::ListGroupsRequest 0..=5;
    Broker delete_groups(coordinators) delete_groups_request::DeleteGroupsRequest 0..=3;
    Broker offset_delete(metadata, coordinators) offset_delete_request::OffsetDeleteRequest 0..=0;
    Broker consumer_group_heartbeat(process, metadata, coordinators) consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest 0..=1;
    Broker consumer_group_describe(metadata, coordinators) consumer_group_describe_request::ConsumerGroupDescribeRequest 0..=1;
    Broker txn_offset_commit(metadata, partitions, coordinators) txn_offset_commit_request::TxnOffsetCommitRequest 0..=6;
    Broker write_txn_markers(coordinators) write_txn_markers_request::WriteTxnMarkersRequest 1..=2;
    Broker get_telemetry_subscriptions(process, metadata) get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest 0..=0;
    Broker push_telemetry(process, metadata) push_telemetry_request::PushTelemetryRequest 0..=0;
    Broker list_config_resources(metadata) list_config_resources_request::ListConfigResourcesRequest 0..=1;
    Broker describe_topic_partitions(metadata) describe_topic_partitions_request::DescribeTopicPartitionsRequest 0..=0;
    Broker share_group_heartbeat(metadata, controller, coordinators) share_group_heartbeat_request::ShareGroupHeartbeatRequest 1..=1;
    Broker share_group_describe(metadata, coordinators) share_group_describe_request::ShareGroupDescribeRequest 1..=1;
    Broker share_fetch(metadata, coordinators) share_fetch_request::ShareFetchRequest 1..=2;
    Broker share_acknowledge(metadata, coordinators) share_acknowledge_request::ShareAcknowledgeRequest 1..=2;
    Broker initialize_share_group_state(coordinators) initialize_share_group_state_request::InitializeShareGroupStateRequest 0..=0;
    Broker read_share_group_state(coordinators) read_share_group_state_request::ReadShareGroupStateRequest 0..=0;
    Broker write_share_group_state(coordinators) write_share_group_state_request::WriteShareGroupStateRequest 0..=1;
    Broker delete_share_group_state(coordinators) delete_share_group_state_request::DeleteShareGroupStateRequest 0..=0;
    Broker read_share_group_state_summary(coordinators) read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest 0..=1;
    Broker streams_group_heartbeat(metadata, controller, coordinators) streams_group_heartbeat_request::StreamsGroupHeartbeatRequest 0..=1;
    Broker streams_group_describe(metadata, coordinators) streams_group_describe_request::StreamsGroupDescribeRequest 0..=1;
    Broker describe_share_group_offsets(metadata, coordinators) describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest 0..=1;
    Broker alter_share_group_offsets(metadata, controller, coordinators) alter_share_group_offsets_request::AlterShareGroupOffsetsRequest 0..=0;
    Broker delete_share_group_offsets(metadata, coordinators) delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest 0..=0;
}

/// API keys with their last unstable version, which Kafka may still change: InitProducerId v6 (KIP-939).
const UNSTABLE: &[(i16, i16)] = &[(22, 6)];

/// GetTelemetrySubscriptions and PushTelemetry. They are served and listed by ApiVersions only if the metrics are
/// exported, as in Kafka.
pub(crate) const TELEMETRY: &[i16] = &[71, 72];

/// Return value of a handler: usually just the response `T`.
trait IntoOutcome<T> {
    /// `pause_ms`: the throttle time that the response has to report at least.
    fn into_outcome(self, cx: &Context, pause_ms: i32) -> Outcome;
}

impl<T: Message + Mentions> IntoOutcome<T> for T {
    fn into_outcome(mut self, cx: &Context, pause_ms: i32) -> Outcome {
        if let Some(told) = self.throttle_time().filter(|_| pause_ms > 0) {
            *told = pause_ms.max(*told);
        }
        cx.note_response(&self);
        Outcome::Answer(encoded(&self, cx.prefix))
    }
}

impl<T: Message + Mentions> IntoOutcome<T> for Reply<T> {
    fn into_outcome(self, cx: &Context, pause_ms: i32) -> Outcome {
        match self {
            Reply::Send(answer) => answer.into_outcome(cx, pause_ms),
            Reply::Later(rest) => Outcome::Later(rest),
            Reply::Silence => Outcome::Silence,
            Reply::Close(reason) => Outcome::Close(reason),
        }
    }
}

/// When a controller stops, it is unknown whether its last commands were carried out. Any response could be wrong, so
/// the connection is closed.
impl<T: Message + Mentions> IntoOutcome<T> for Result<T, Stopped> {
    fn into_outcome(self, cx: &Context, pause_ms: i32) -> Outcome {
        match self {
            Ok(answer) => answer.into_outcome(cx, pause_ms),
            Err(stopped) => Outcome::Close(stopped.to_string()),
        }
    }
}

/// Responses that can report one error for the whole request.
trait Refusable {
    fn refused(error: ErrorCode) -> Self;
}

impl<T: Failing> Refusable for Result<T, Stopped> {
    fn refused(error: ErrorCode) -> Self {
        Ok(T::failed(error.code()))
    }
}

impl<T: Failing> Refusable for Reply<T> {
    fn refused(error: ErrorCode) -> Self {
        Reply::Send(T::failed(error.code()))
    }
}

/// Whether the response may be so large that the request has to wait until clients have read earlier responses.
pub(crate) fn may_answer_much(frame: &[u8]) -> bool {
    !is_produce(frame) && memory::is_needed(frame)
}

/// Whether a frame is a Produce request. This reads only the API key, which is its first two bytes.
pub(crate) fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ProduceRequest::KEY.to_be_bytes())
}

/// Whether a request holds so much memory, or waits for it, that it should not go on without its client.
pub(crate) fn holds_much_memory(frame: &[u8]) -> bool {
    match Prefix::read(frame).map(|prefix| prefix.key) {
        // A broker that gives up a forwarded request sends the next one at once, so they would pile up in the
        // controller.
        Some(EnvelopeRequest::KEY) => frame.len() > LARGE_FRAME,
        Some(FetchRequest::KEY) => frame.len() > HUGE_FRAME,
        _ => frame.len() > HUGE_FRAME && memory::is_needed(frame),
    }
}

/// Memory limit for decoding a large Produce request on a thread that also serves other clients. It is enough for some
/// thousand partitions.
const QUICKLY_DECODED: usize = 256 << 10;

/// The same for any Produce or Fetch request, which is enough for a million partitions. These requests reserve no
/// memory for their response.
const MAX_UNRESERVED_BYTES: usize = 128 << 20;

/// Ordinary clients hardly send larger requests, apart from records. Each can occupy a thread for seconds.
const HUGE_FRAME: usize = 512 << 10;

/// Tells whether a request must not go on, because its client has left.
pub type IsAbandoned = Box<dyn Fn() -> bool + Send>;

/// Handles one request frame. As in Kafka, an unsupported key or version closes the connection. Only ApiVersions
/// responds with its supported versions instead.
pub async fn answer(
    services: &Arc<Services>,
    peer: &Arc<Peer>,
    frame: Bytes,
    is_abandoned: Option<IsAbandoned>,
) -> Outcome {
    match &services.process.interception {
        Some(intercept) if !peer.controller => intercept(services.clone(), peer.clone(), frame).await,
        _ => dispatch(services, peer, frame, is_abandoned).await,
    }
}

/// Like `answer`, without any interception.
pub(crate) async fn dispatch(
    services: &Arc<Services>,
    peer: &Arc<Peer>,
    frame: Bytes,
    is_abandoned: Option<IsAbandoned>,
) -> Outcome {
    if frame.len() <= LARGE_FRAME {
        let _memory = if memory::is_needed(&frame) {
            services.process.request_memory.share(peer, &frame).await
        } else {
            None
        };
        return answer_here(services, peer, frame).await;
    }
    if is_produce(&frame) {
        // The records are written as they are, so their size does not matter here. Only a request with very many
        // partitions takes long to decode.
        match begin_within(QUICKLY_DECODED, services, peer, frame.clone()) {
            Ok(answering) => {
                // The frame counts towards `queued.max.request.bytes`, and the fetches of the followers may need that
                // room.
                drop(frame);
                return answering.await;
            }
            Err(Refused::Outcome(outcome)) => return outcome,
            Err(Refused::OverBudget) => {}
        }
    }
    // Other large requests are handled on threads of their own, so that they do not delay small ones.
    let services = services.clone();
    let peer = peer.clone();
    let lane = if frame.len() > HUGE_FRAME {
        Lane::HugeRequests
    } else {
        Lane::LargeRequests
    };
    let mut answering = Box::pin(async move {
        let _memory = services.process.request_memory.share(&peer, &frame).await;
        answer_here(&services, &peer, frame).await
    });
    // Each step may have waited for a thread, while small requests from a new connection of the client have overtaken
    // it.
    let step = move |task: &mut task::Context<'_>| match &is_abandoned {
        Some(is_abandoned) if is_abandoned() => Poll::Ready(Outcome::abandoned()),
        _ => answering.as_mut().poll(task),
    };
    let answered = aside(lane, poll_fn(step));
    let closed = || Outcome::Close("the handler of a large request was aborted".into());
    answered.await.unwrap_or_else(closed)
}

/// Decodes and handles a request on the current runtime.
async fn answer_here(services: &Services, peer: &Arc<Peer>, frame: Bytes) -> Outcome {
    match begin(services, peer, frame) {
        Ok(answering) => answering.await,
        Err(outcome) => outcome,
    }
}

/// Handles a request from this process with all rights, in the latest version up to `max_version`.
pub(crate) async fn answer_own(
    services: &Services,
    peer: Peer,
    client_id: Option<&str>,
    request: &dyn AnyRequest,
    max_version: i16,
) -> Option<AnyAnswer> {
    let api = find(request.key(), peer.controller)?;
    let prefix = Prefix {
        key: api.key,
        version: api.advertised.1.min(max_version),
        correlation_id: 0,
    };
    let mut body = Writer::with_capacity(256);
    request.write(&mut body, prefix.version);
    let cx = Context {
        access: None,
        usage: services.security.usage.clone(),
        report: services.request_log.report(),
        peer: Arc::new(peer),
        prefix,
        client_id: client_id.map(Into::into),
        size: 0,
    };
    let answering = (api.run)(services, cx, Reader::new(body.into_bytes().ok()?)).ok()?;
    let Answer::Response(frame) = Answer::of(answering.await).await else {
        return None;
    };
    AnyAnswer::open(frame.slice(4..), prefix).ok()?
}

/// Why the work on a request has not begun.
enum Refused {
    /// The request cannot be handled. This says whether it gets a response or the connection is closed.
    Outcome(Outcome),
    /// Decoding the request takes more memory than `budget` allows.
    OverBudget,
}

/// The API with this key, if this listener serves it.
fn find(key: i16, controller: bool) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key && api.is_on(controller))
}

/// Kafka's name of an API, such as `Produce`. Empty for a key that this program does not serve.
pub(crate) fn name_of(key: i16) -> &'static str {
    let api = APIS.iter().find(|api| api.key == key);
    api.map_or("", |api| api.name.trim_end_matches("Request"))
}

/// Decodes a request that may be large, and returns the future that handles it.
fn begin<'a>(services: &'a Services, peer: &Arc<Peer>, frame: Bytes) -> Result<Answering<'a>, Outcome> {
    let budget = if is_produce(&frame) || frame.starts_with(&FetchRequest::KEY.to_be_bytes()) {
        MAX_UNRESERVED_BYTES
    } else {
        usize::MAX
    };
    begin_within(budget, services, peer, frame).map_err(|refused| match refused {
        Refused::Outcome(outcome) => outcome,
        Refused::OverBudget => Outcome::Close(DecodeError::OverBudget.to_string()),
    })
}

/// Decodes a request and returns the future that handles it. `budget`: the memory that decoding may use, in bytes.
fn begin_within<'a>(
    budget: usize,
    services: &'a Services,
    peer: &Arc<Peer>,
    frame: Bytes,
) -> Result<Answering<'a>, Refused> {
    let close = |reason: String| Refused::Outcome(Outcome::Close(reason));
    let prefix = Prefix::read(&frame).ok_or_else(|| close("a request with an incomplete header".into()))?;
    let key = prefix.key;
    let version = prefix.version;
    let api =
        find(key, peer.controller).ok_or_else(|| close(format!("API key {key} is not supported on this listener")))?;
    if !api.serves(version, &services.metadata) {
        return Err(match key {
            header::API_VERSIONS => Refused::Outcome(api_versions::refuse(prefix)),
            _ => {
                warn_of_version(services, peer, api, version, &frame);
                close(format!("version {version} of API key {key} is not supported"))
            }
        });
    }
    let size = frame.len();
    let mut reader = Reader::within(frame, budget);
    let malformed = |error| match error {
        DecodeError::OverBudget if budget < usize::MAX => Refused::OverBudget,
        _ => close(format!(
            "a malformed request (API key {key}, version {version}): {error}"
        )),
    };
    let client_id = header::client_id(&mut reader, version >= api.first_flexible).map_err(malformed)?;
    let name = api.name.strip_suffix("Request").unwrap_or(api.name);
    let authorizer = services.security.authorizer.as_ref();
    // A controller opens its listeners before it has the ACLs, because the quorum cannot form otherwise. An error code
    // for a missing permission would end Kafka's nodes, so the connection is closed.
    if let Some(authorizer) = authorizer
        && key != header::API_VERSIONS
        && services.metadata.published.applied() < 0
        && !authorizer.super_users.contains(&peer.principal.to_string())
    {
        static SAID: Once = Once::new();
        SAID.call_once(|| {
            let principal = &peer.principal;
            tracing::warn!(
                "Requests from {principal} are rejected until the ACLs are loaded. If it is a controller, add it to \
                 super.users."
            );
        });
        return Err(close("only super users are served until the ACLs are loaded".into()));
    }
    let access = authorizer.map(|authorizer| {
        let access = Access::of(authorizer, services.metadata.image(), peer, name);
        Arc::new(access.audited(&services.process.audit_log, client_id.as_ref()))
    });
    let cx = Context {
        access,
        usage: services.security.usage.clone(),
        report: services.request_log.report(),
        peer: peer.clone(),
        prefix,
        client_id,
        size,
    };
    (api.run)(services, cx, reader).map_err(malformed)
}

/// Longer client ids are cut off in the log.
const MAX_LOGGED_ID: usize = 100;

/// Tells the operator about an unsupported version, because the client sees only a closed connection.
fn warn_of_version(services: &Services, peer: &Peer, api: &Api, version: i16, frame: &Bytes) {
    let client_id = header::client_id(&mut Reader::new(frame.clone()), false).ok().flatten();
    let client_id: String = client_id.unwrap_or_default().chars().take(MAX_LOGGED_ID).collect();
    let (first, last) = (api.first_served, api.versions(&services.metadata).1);
    let name = name_of(api.key);
    let reason = format!("{name} version {version} is not supported, only versions {first} to {last}");
    let (client, now) = (ClientName::of(peer, Some(&client_id)), Instant::now());
    let closed = event(ClientEventKind::Disconnected, &reason);
    services.request_log.clients.note_event(client, closed, now);
    let (warnings, address) = (&services.process.warnings, peer.address);
    if !warnings.admit(now, (address.ip(), api.key), (&client_id, version)) {
        return;
    }
    let remedy = if version < first {
        "Kafka 4.0 removed the older ones. Upgrade the client, or set the Kafka version in its configuration to 2.1.0 \
         or later (kafka_version in Telegraf's consumer, Version in Sarama)."
    } else {
        "Let the client negotiate versions, set an older Kafka version in its configuration, or upgrade this broker."
    };
    tracing::warn!("Closing the connection of client {client_id:?} at {address}: {reason}. {remedy}");
}
