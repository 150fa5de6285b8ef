//! The metadata quorum of a simulated cluster: which hosts are controllers, changes of its voters, and the check that
//! no decision is lost.

use crate::client::Client;
use crate::cluster::{CONTROLLER, Cluster, brokers, is_alone};
use crate::history::History;
use crate::log_dirs;
use ottla_messages::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use ottla_messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use ottla_messages::describe_client_quotas_response::DescribeClientQuotasResponse;
use ottla_messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use ottla_messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_messages::vote_request;
use ottla_messages::vote_request::{PartitionData as Candidacy, VoteRequest};
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::random;
use ottla_types::Uuid;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The port of the controller's listener.
pub const CONTROLLER_PORT: u16 = 9093;
/// Time limit for all brokers to have a decision, once the cluster is healthy.
const TIMEOUT: Duration = Duration::from_secs(25);

static VOTERS: OnceLock<Voters> = OnceLock::new();

/// The controllers of a cluster with three brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voters {
    One,
    /// The brokers are controllers, too, in a static quorum.
    Combined,
    /// A dynamic quorum on hosts of its own. Controllers that are no voters add themselves.
    Three,
    Five,
    /// Like `Three`, but all nodes start empty and format themselves.
    Forming,
}

impl Voters {
    /// Must be called before anything reads the choice.
    pub fn choose(self) {
        VOTERS.get_or_init(|| self);
    }

    pub fn of_this_run() -> Voters {
        *VOTERS.get_or_init(|| Voters::One)
    }

    pub fn can_change(self) -> bool {
        matches!(self, Voters::Three | Voters::Five)
    }
}

/// The hosts that are controllers, and no brokers.
pub fn separate() -> &'static [HostId] {
    match Voters::of_this_run() {
        _ if is_alone() => &[],
        Voters::Combined => &[],
        Voters::One => &[CONTROLLER],
        Voters::Three | Voters::Forming => &[100, 101, 102],
        Voters::Five => &[100, 101, 102, 103, 104],
    }
}

/// All hosts that are controllers.
pub fn all() -> &'static [HostId] {
    match separate() {
        [] => brokers(),
        separate => separate,
    }
}

/// The address of the controller's listener on this host.
pub fn address(node: HostId) -> String {
    format!("10.0.0.{node}:{CONTROLLER_PORT}")
}

/// The settings with which a node finds the quorum.
pub fn settings(node: HostId) -> Vec<(&'static str, String)> {
    let list =
        |hosts: &[HostId], entry: fn(HostId) -> String| Vec::from_iter(hosts.iter().copied().map(entry)).join(",");
    let servers = |hosts| ("controller.quorum.bootstrap.servers", list(hosts, address));
    match Voters::of_this_run() {
        _ if is_alone() => vec![servers(brokers())],
        Voters::Combined => vec![(
            "controller.quorum.voters",
            list(brokers(), |id| format!("{id}@{}", address(id))),
        )],
        Voters::Three | Voters::Five if separate().contains(&node) => {
            vec![
                servers(separate()),
                ("controller.quorum.auto.join.enable", "true".into()),
            ]
        }
        Voters::Forming => vec![servers(separate()), ("ottla.auto.format.enable", "true".into())],
        _ => vec![servers(separate())],
    }
}

/// The options of `storage format`. `is_new`: the cluster is being set up, so no disk is replaced.
pub fn format_options(node: HostId, is_new: bool) -> Vec<String> {
    match Voters::of_this_run() {
        Voters::One if is_alone() || node == CONTROLLER => vec!["--standalone".into()],
        Voters::Combined => Vec::new(),
        Voters::Three | Voters::Five if is_new && separate().contains(&node) => {
            let entry = |id: &HostId| format!("{id}@{}:{}", address(*id), Uuid([*id; 16]));
            vec![
                "--initial-controllers".into(),
                Vec::from_iter(separate().iter().map(entry)).join(","),
            ]
        }
        _ => vec!["--no-initial-controllers".into()],
    }
}

/// The folder of the metadata log of a node.
pub fn folder(node: HostId) -> PathBuf {
    log_dirs::all(node)[0].join("__cluster_metadata-0")
}

/// The id of the controller's log dir.
pub fn directory(node: HostId) -> Option<Uuid> {
    let text = std::fs::read_to_string(log_dirs::of_host(node).join("meta.properties")).ok()?;
    Uuid::parse(text.lines().find_map(|line| line.strip_prefix("directory.id="))?)
}

/// Changes the voters, one change at a time, so that a majority always has its data.
pub struct Membership {
    pub cluster: Arc<Cluster>,
    pub history: Arc<History>,
}

impl Membership {
    /// Removes a voter, which adds itself again.
    pub async fn remove(&self, node: HostId) {
        let Some(voter_directory_id) = directory(node) else {
            return;
        };
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: node.into(),
            voter_directory_id,
        };
        let answer = Client::new("voters", "").ask(Client::anybody(), &request, 0).await;
        let code = answer.map(|answer: RemoveRaftVoterResponse| answer.error_code);
        self.history
            .fault(format_args!("voter {node} is removed: {:?}", code.ok()));
    }

    /// Gives a controller an empty disk. It removes its old entry and adds the new one.
    pub async fn replace_disk(&self, node: HostId) {
        while self.cluster.is_running(node) {
            self.cluster.kill(node).await;
        }
        self.history.fault(format_args!("controller {node} gets a new disk"));
        log_dirs::empty(&log_dirs::of_host(node)).expect("the folder of a node that does not run");
        self.cluster.format(node);
        self.cluster.start(node);
    }

    /// Returns once every controller is a voter with its current disk, and a decision after that is committed.
    pub async fn await_all(&self) {
        let mut client = Client::new("voters", "");
        let request = DescribeQuorumRequest {
            topics: vec![TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![PartitionData::default()],
            }],
        };
        loop {
            let answer: Option<DescribeQuorumResponse> = client.ask(Client::anybody(), &request, 2).await.ok();
            let described = answer.and_then(|mut answer| answer.topics.pop()?.partitions.pop());
            let voters = described.map(|described| described.current_voters).unwrap_or_default();
            let voters = voters
                .iter()
                .map(|voter| (voter.replica_id, Some(voter.replica_directory_id)));
            let wanted = separate().iter().map(|node| (i32::from(*node), directory(*node)));
            if voters.eq(wanted) && decide(&mut client, "voters").await {
                return;
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}

/// Stores a quota for this client id. Returns whether that was acknowledged.
async fn decide(client: &mut Client, name: &str) -> bool {
    let value = (1_000_000 + random::below(1_000_000)) as f64;
    set_quota(client, Client::anybody(), name, value).await
}

/// The quota of a client id, as this broker knows it.
pub async fn quota_of(client: &mut Client, broker: i32, name: &str) -> Option<f64> {
    let answer: DescribeClientQuotasResponse = client
        .ask(broker, &DescribeClientQuotasRequest::default(), 1)
        .await
        .ok()?;
    let entries = answer.entries?;
    let entry = entries.iter().find(|entry| {
        entry
            .entity
            .iter()
            .any(|entity| entity.entity_name.as_deref() == Some(name))
    })?;
    Some(entry.values.first()?.value)
}

/// Like `decide`, with this value and through this broker.
pub async fn set_quota(client: &mut Client, broker: i32, name: &str, value: f64) -> bool {
    let entry = EntryData {
        entity: vec![EntityData {
            entity_type: "client-id".into(),
            entity_name: Some(name.into()),
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".into(),
            value,
            remove: false,
        }],
    };
    let request = AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only: false,
    };
    let answer: Option<AlterClientQuotasResponse> = client.ask(broker, &request, 1).await.ok();
    answer.is_some_and(|answer| answer.entries.first().is_some_and(|entry| entry.error_code == 0))
}

/// Lets the controller decide something new again and again. In the end every broker must know all that it has
/// acknowledged.
pub async fn keep_deciding(history: Arc<History>, stop: watch::Receiver<bool>) {
    let mut client = Client::new("decider", "");
    let mut acknowledged = BTreeSet::new();
    for name in (0..)
        .map(|number| format!("decision-{number}"))
        .take_while(|_| !*stop.borrow())
    {
        if decide(&mut client, &name).await {
            acknowledged.insert(name);
        }
        sleep(Duration::from_millis(random::below(400))).await;
    }
    for broker in brokers() {
        let mut missing = acknowledged.clone();
        let complete = async {
            while !missing.is_empty() {
                let answer = client
                    .ask((*broker).into(), &DescribeClientQuotasRequest::default(), 1)
                    .await;
                let entries = answer
                    .ok()
                    .and_then(|answer: DescribeClientQuotasResponse| answer.entries);
                let entities = entries.into_iter().flatten().flat_map(|entry| entry.entity);
                let known: BTreeSet<String> = entities
                    .filter_map(|entity| entity.entity_name.map(String::from))
                    .collect();
                if known.is_superset(&acknowledged) {
                    return;
                }
                missing = &acknowledged - &known;
                sleep(Duration::from_millis(200)).await;
            }
        };
        if timeout(TIMEOUT, complete).await.is_err() {
            return history.wrong(format_args!("broker {broker} lacks the acknowledged {missing:?}"));
        }
    }
}

/// Asks a voter for the vote that it has just given to another candidate, in the name of a third controller. The
/// wiretap checks the response.
pub async fn ask_as_rival(voter: HostId, mut candidacy: Candidacy) {
    let is_third = |node: &&HostId| **node != voter && i32::from(**node) != candidacy.replica_id;
    let Some(rival) = all().iter().find(is_third) else {
        return;
    };
    candidacy.replica_id = (*rival).into();
    candidacy.replica_directory_id = directory(*rival).unwrap_or(Uuid::ZERO);
    let request = VoteRequest {
        cluster_id: None,
        voter_id: voter.into(),
        topics: vec![vote_request::TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![candidacy],
        }],
    };
    let mut client = Client::new("rival", "");
    client.port = CONTROLLER_PORT;
    while client.ask(voter.into(), &request, 2).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}
