//! One file per Kafka API, named as Kafka names it, and the table `APIS` that maps API keys to handlers. ApiVersions reports the versions in this
//! table.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod add_raft_voter;
pub mod allocate_producer_ids;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod assign_replicas_to_dirs;
pub mod begin_quorum_epoch;
pub mod broker_heartbeat;
pub mod broker_registration;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod controller_registration;
pub mod create_acls;
pub mod create_delegation_token;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_delegation_token;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_quorum_epoch;
pub mod end_txn;
pub mod envelope;
pub mod expire_delegation_token;
pub mod fetch;
pub mod fetch_metadata_log;
pub mod fetch_snapshot;
pub mod find_coordinator;
pub mod get_telemetry_subscriptions;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod push_telemetry;
pub mod remove_raft_voter;
pub mod renew_delegation_token;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod sync_group;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod update_features;
pub mod update_raft_voter;
pub mod vote;
pub mod write_txn_markers;

use crate::quorum::active_controller::Stopped;
use crate::session::access::Access;
use crate::session::context::{Context, Handles};
use crate::session::memory;
use crate::session::peer::Peer;
use bytes::Bytes;
use ottla_base::protocol::header;
use ottla_base::protocol::header::Prefix;
use ottla_base::system::aside;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_schema::produce_request::ProduceRequest;
use ottla_schema::wire::{DecodeError, Reader};
use ottla_schema::writer::Part;
use ottla_schema::{Failing, Message};
use std::pin::Pin;
use std::sync::Arc;

/// Which listeners serve an API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum On {
    Broker,
    Controller,
    Both,
}

/// A request that was decoded and is being handled.
type Answering = Pin<Box<dyn Future<Output = Outcome> + Send>>;
/// The part of a Produce request that runs while the connection already handles the next one: it waits for followers and returns the encoded
/// response.
pub type Rest = Pin<Box<dyn Future<Output = Vec<Part>> + Send>>;

/// One API of Kafka's protocol: its versions, the listeners that serve it, and its handler.
pub struct Api {
    pub key: i16,
    /// The request's name, as in the protocol.
    name: &'static str,
    /// Versions that ApiVersions reports.
    pub advertised: (i16, i16),
    /// First version that this node accepts. Produce advertises v0 but accepts only later versions: old producers look for v0 but do not send it.
    first_served: i16,
    first_flexible: i16,
    on: On,
    run: fn(Context, Reader) -> Result<Answering, DecodeError>,
}

impl Api {
    pub fn is_on(&self, controller: bool) -> bool {
        match self.on {
            On::Both => true,
            On::Broker => !controller,
            On::Controller => controller,
        }
    }

    /// First and last version to advertise. The last one may be unstable if `unstable.api.versions.enable` is set.
    pub fn versions(&self, handles: &Handles) -> (i16, i16) {
        let (first, last) = self.advertised;
        let unstable = UNSTABLE.iter().find(|(key, _)| *key == self.key);
        match unstable.filter(|_| handles.config().unstable_api_versions()) {
            Some((_, unstable)) => (first, *unstable),
            None => (first, last),
        }
    }

    fn serves(&self, version: i16, handles: &Handles) -> bool {
        let stable = (self.first_served..=self.advertised.1).contains(&version);
        stable || version > self.advertised.1 && version <= self.versions(handles).1
    }
}

/// Calls a handler. Requests that only other nodes send to a controller need ClusterAction on the cluster; that is checked here, so that no handler
/// has to.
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

macro_rules! apis {
    ($($on:ident $module:ident $schema:ident::$request:ident $first:literal..=$last:literal;)*) => {
        /// All APIs that this program serves, with the versions that ApiVersions advertises.
        pub static APIS: &[Api] = &[$({
            use ottla_schema::$schema::$request as Request;
            Api {
                key: Request::KEY,
                name: stringify!($request),
                advertised: ($first, $last),
                first_served: Request::FIRST_VERSION,
                first_flexible: Request::FIRST_FLEXIBLE,
                on: On::$on,
                run: |cx, mut reader| {
                    let request = Request::decode(&mut reader, cx.prefix.version)?;
                    Ok(Box::pin(async move {
                        let working = async { serve!($on, cx, $module::handle(&cx, request)) };
                        let (answer, pause_ms) = cx.timed(working).await;
                        IntoOutcome::<<Request as ottla_schema::Request>::Answer>::into_outcome(answer, cx.prefix, pause_ms)
                    }))
                },
            }
        }),*];
    };
}

apis! {
    Broker produce produce_request::ProduceRequest 0..=13;
    Broker fetch fetch_request::FetchRequest 4..=18;
    Broker list_offsets list_offsets_request::ListOffsetsRequest 1..=11;
    Broker metadata metadata_request::MetadataRequest 0..=13;
    Both sasl_handshake sasl_handshake_request::SaslHandshakeRequest 0..=1;
    Both sasl_authenticate sasl_authenticate_request::SaslAuthenticateRequest 0..=2;
    Both api_versions api_versions_request::ApiVersionsRequest 0..=4;
    Both create_topics create_topics_request::CreateTopicsRequest 2..=7;
    Both delete_topics delete_topics_request::DeleteTopicsRequest 1..=6;
    Broker delete_records delete_records_request::DeleteRecordsRequest 0..=2;
    Broker init_producer_id init_producer_id_request::InitProducerIdRequest 0..=5;
    Broker add_partitions_to_txn add_partitions_to_txn_request::AddPartitionsToTxnRequest 0..=5;
    Broker add_offsets_to_txn add_offsets_to_txn_request::AddOffsetsToTxnRequest 0..=4;
    Broker end_txn end_txn_request::EndTxnRequest 0..=5;
    Broker offset_for_leader_epoch offset_for_leader_epoch_request::OffsetForLeaderEpochRequest 2..=4;
    Both describe_configs describe_configs_request::DescribeConfigsRequest 1..=4;
    Both alter_configs alter_configs_request::AlterConfigsRequest 0..=2;
    Broker alter_replica_log_dirs alter_replica_log_dirs_request::AlterReplicaLogDirsRequest 1..=2;
    Broker describe_log_dirs describe_log_dirs_request::DescribeLogDirsRequest 1..=5;
    Both describe_acls describe_acls_request::DescribeAclsRequest 1..=3;
    Both create_acls create_acls_request::CreateAclsRequest 1..=3;
    Both delete_acls delete_acls_request::DeleteAclsRequest 1..=3;
    Both create_partitions create_partitions_request::CreatePartitionsRequest 0..=3;
    Both create_delegation_token create_delegation_token_request::CreateDelegationTokenRequest 1..=3;
    Both renew_delegation_token renew_delegation_token_request::RenewDelegationTokenRequest 1..=2;
    Both expire_delegation_token expire_delegation_token_request::ExpireDelegationTokenRequest 1..=2;
    Both describe_delegation_token describe_delegation_token_request::DescribeDelegationTokenRequest 1..=3;
    Both elect_leaders elect_leaders_request::ElectLeadersRequest 0..=2;
    Both incremental_alter_configs incremental_alter_configs_request::IncrementalAlterConfigsRequest 0..=1;
    Both alter_partition_reassignments alter_partition_reassignments_request::AlterPartitionReassignmentsRequest 0..=1;
    Both list_partition_reassignments list_partition_reassignments_request::ListPartitionReassignmentsRequest 0..=0;
    Broker describe_client_quotas describe_client_quotas_request::DescribeClientQuotasRequest 0..=1;
    Both alter_client_quotas alter_client_quotas_request::AlterClientQuotasRequest 0..=1;
    Both describe_user_scram_credentials describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest 0..=0;
    Both alter_user_scram_credentials alter_user_scram_credentials_request::AlterUserScramCredentialsRequest 0..=0;
    Both describe_quorum describe_quorum_request::DescribeQuorumRequest 0..=2;
    Both update_features update_features_request::UpdateFeaturesRequest 0..=2;
    Both describe_cluster describe_cluster_request::DescribeClusterRequest 0..=2;
    Broker describe_producers describe_producers_request::DescribeProducersRequest 0..=0;
    Broker describe_transactions describe_transactions_request::DescribeTransactionsRequest 0..=0;
    Broker list_transactions list_transactions_request::ListTransactionsRequest 0..=2;
    Both unregister_broker unregister_broker_request::UnregisterBrokerRequest 0..=0;
    Both add_raft_voter add_raft_voter_request::AddRaftVoterRequest 0..=1;
    Both remove_raft_voter remove_raft_voter_request::RemoveRaftVoterRequest 0..=0;
    Controller fetch_metadata_log fetch_request::FetchRequest 4..=18;
    Controller update_raft_voter update_raft_voter_request::UpdateRaftVoterRequest 0..=0;
    Controller vote vote_request::VoteRequest 0..=2;
    Controller begin_quorum_epoch begin_quorum_epoch_request::BeginQuorumEpochRequest 0..=1;
    Controller end_quorum_epoch end_quorum_epoch_request::EndQuorumEpochRequest 0..=1;
    Controller alter_partition alter_partition_request::AlterPartitionRequest 2..=3;
    Controller envelope envelope_request::EnvelopeRequest 0..=0;
    Controller fetch_snapshot fetch_snapshot_request::FetchSnapshotRequest 0..=1;
    Controller broker_registration broker_registration_request::BrokerRegistrationRequest 0..=4;
    Controller broker_heartbeat broker_heartbeat_request::BrokerHeartbeatRequest 0..=2;
    Controller allocate_producer_ids allocate_producer_ids_request::AllocateProducerIdsRequest 0..=0;
    Controller controller_registration controller_registration_request::ControllerRegistrationRequest 0..=0;
    Controller assign_replicas_to_dirs assign_replicas_to_dirs_request::AssignReplicasToDirsRequest 0..=0;
    Broker offset_commit offset_commit_request::OffsetCommitRequest 2..=10;
    Broker offset_fetch offset_fetch_request::OffsetFetchRequest 1..=10;
    Broker find_coordinator find_coordinator_request::FindCoordinatorRequest 0..=6;
    Broker join_group join_group_request::JoinGroupRequest 0..=9;
    Broker heartbeat heartbeat_request::HeartbeatRequest 0..=4;
    Broker leave_group leave_group_request::LeaveGroupRequest 0..=5;
    Broker sync_group sync_group_request::SyncGroupRequest 0..=5;
    Broker describe_groups describe_groups_request::DescribeGroupsRequest 0..=6;
    Broker list_groups list_groups_request::ListGroupsRequest 0..=5;
    Broker delete_groups delete_groups_request::DeleteGroupsRequest 0..=2;
    Broker offset_delete offset_delete_request::OffsetDeleteRequest 0..=0;
    Broker consumer_group_heartbeat consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest 0..=1;
    Broker consumer_group_describe consumer_group_describe_request::ConsumerGroupDescribeRequest 0..=1;
    Broker txn_offset_commit txn_offset_commit_request::TxnOffsetCommitRequest 0..=5;
    Broker write_txn_markers write_txn_markers_request::WriteTxnMarkersRequest 1..=2;
    Broker get_telemetry_subscriptions get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest 0..=0;
    Broker push_telemetry push_telemetry_request::PushTelemetryRequest 0..=0;
    Broker list_config_resources list_config_resources_request::ListConfigResourcesRequest 0..=1;
    Broker describe_topic_partitions describe_topic_partitions_request::DescribeTopicPartitionsRequest 0..=0;
}

/// API keys with their last unstable version, which Kafka may still change: InitProducerId v6 (KIP-939).
const UNSTABLE: &[(i16, i16)] = &[(22, 6)];

/// API keys that are served but not listed by ApiVersions: GetTelemetrySubscriptions and PushTelemetry, as in Kafka without a plugin for client
/// metrics.
pub const UNADVERTISED: &[i16] = &[71, 72];

/// Result of a request.
pub enum Outcome {
    Answer(Vec<Part>),
    /// The batches of a Produce request are appended, and its response waits for followers. The connection may handle further Produce requests
    /// meanwhile.
    Later(Rest),
    /// No response is sent, because the Produce request has `acks=0`.
    Silence,
    /// No response is sent, and the connection is closed for this reason.
    Close(String),
}

/// Return value of a handler: usually just the response `T`.
trait IntoOutcome<T> {
    /// `pause_ms`: the throttle time that the response has to report at least.
    fn into_outcome(self, prefix: Prefix, pause_ms: i32) -> Outcome;
}

pub fn encoded<T: Message>(answer: &T, prefix: Prefix) -> Vec<Part> {
    let mut writer = header::answer(prefix, prefix.version >= T::FIRST_FLEXIBLE, 256);
    answer.encode(&mut writer, prefix.version);
    writer.into_parts()
}

impl<T: Message> IntoOutcome<T> for T {
    fn into_outcome(mut self, prefix: Prefix, pause_ms: i32) -> Outcome {
        if let Some(told) = self.throttle_time().filter(|_| pause_ms > 0) {
            *told = pause_ms.max(*told);
        }
        Outcome::Answer(encoded(&self, prefix))
    }
}

/// Return value of handlers that do not always respond at once. The variants correspond to those of `Outcome`.
pub enum Reply<T> {
    Send(T),
    Later(Rest),
    Silence,
    Close(String),
}

impl<T: Message> IntoOutcome<T> for Reply<T> {
    fn into_outcome(self, prefix: Prefix, pause_ms: i32) -> Outcome {
        match self {
            Reply::Send(answer) => answer.into_outcome(prefix, pause_ms),
            Reply::Later(rest) => Outcome::Later(rest),
            Reply::Silence => Outcome::Silence,
            Reply::Close(reason) => Outcome::Close(reason),
        }
    }
}

/// When a controller stops, it is unknown whether its last commands were carried out. Any response could be wrong, so the connection is closed.
impl<T: Message> IntoOutcome<T> for Result<T, Stopped> {
    fn into_outcome(self, prefix: Prefix, pause_ms: i32) -> Outcome {
        match self {
            Ok(answer) => answer.into_outcome(prefix, pause_ms),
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

/// Largest frame that is handled on the shared threads. Larger ones take longer and would delay other clients.
pub const LARGE_FRAME: usize = 64 << 10;

/// Whether the response may be so large that the request has to wait until clients have read earlier responses.
pub fn may_answer_much(frame: &[u8]) -> bool {
    !is_produce(frame) && memory::is_needed(frame)
}

pub fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ProduceRequest::KEY.to_be_bytes())
}

/// Memory limit for decoding a large Produce request on a thread that also serves other clients. It is enough for some thousand partitions.
const QUICKLY_DECODED: usize = 256 << 10;

/// Handles one request frame. As in Kafka, an unsupported key or version closes the connection. Only ApiVersions responds with its supported versions
/// instead.
pub async fn answer(handles: &Arc<Handles>, peer: &Arc<Peer>, frame: Bytes) -> Outcome {
    if frame.len() <= LARGE_FRAME {
        let _memory = if memory::is_needed(&frame) {
            memory::share(peer, &frame).await
        } else {
            None
        };
        return answer_here(handles, peer, frame).await;
    }
    if is_produce(&frame) {
        // The records are written as they are, so their size does not matter here. Only a request with very many partitions takes long to decode.
        match begin_within(QUICKLY_DECODED, handles, peer, frame.clone()) {
            Ok(answering) => return answering.await,
            Err(Refused::Outcome(outcome)) => return outcome,
            Err(Refused::OverBudget) => {}
        }
    }
    let (handles, peer) = (handles.clone(), peer.clone());
    let answered = aside(async move {
        let _memory = memory::share(&peer, &frame).await;
        answer_here(&handles, &peer, frame).await
    });
    let closed = || Outcome::Close("the work on a large request broke off".into());
    answered.await.unwrap_or_else(closed)
}

async fn answer_here(handles: &Arc<Handles>, peer: &Arc<Peer>, frame: Bytes) -> Outcome {
    match begin(handles, peer, frame) {
        Ok(answering) => answering.await,
        Err(outcome) => outcome,
    }
}

/// Why the work on a request has not begun.
enum Refused {
    Outcome(Outcome),
    /// Decoding the request takes more memory than `budget` allows.
    OverBudget,
}

/// The API with this key, if this listener serves it.
fn find(key: i16, controller: bool) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key && api.is_on(controller))
}

/// Decodes a request without a limit on memory, and returns the future that handles it.
fn begin(handles: &Arc<Handles>, peer: &Arc<Peer>, frame: Bytes) -> Result<Answering, Outcome> {
    begin_within(usize::MAX, handles, peer, frame).map_err(|refused| match refused {
        Refused::Outcome(outcome) => outcome,
        Refused::OverBudget => Outcome::Close(DecodeError::OverBudget.to_string()),
    })
}

/// Decodes a request and returns the future that handles it. `budget`: the memory that decoding may use, in bytes.
fn begin_within(budget: usize, handles: &Arc<Handles>, peer: &Arc<Peer>, frame: Bytes) -> Result<Answering, Refused> {
    let close = |reason: String| Refused::Outcome(Outcome::Close(reason));
    let prefix = Prefix::read(&frame).ok_or_else(|| close("a request without a whole header".into()))?;
    let (key, version) = (prefix.key, prefix.version);
    let api = find(key, peer.controller).ok_or_else(|| close(format!("API key {key} is not served here")))?;
    if !api.serves(version, handles) {
        return Err(match key {
            header::API_VERSIONS => Refused::Outcome(api_versions::refuse(prefix)),
            _ => close(format!("version {version} of API key {key} is not served")),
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
    let authorizer = handles.authorizer.as_ref();
    let cx = Context {
        access: authorizer.map(|authorizer| Arc::new(Access::of(authorizer, handles.image(), peer, name))),
        handles: handles.clone(),
        peer: peer.clone(),
        prefix,
        client_id,
        size,
    };
    (api.run)(cx, reader).map_err(malformed)
}
