//! `kafka-metadata-quorum`: describes the quorum of controllers, and adds or removes voters.
//!
//! Voters are the controllers that elect the leader of the metadata log. Observers, such as the brokers, only copy the
//! log.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::java_exceptions::not_a_number;
use crate::properties::in_file;
use crate::usage::Effect::Destructive;
use crate::usage::Number::Integer;
use crate::usage::{
    COMMAND_CONFIG, CONNECTION, OptionDeclaration, SHORT_HELP, Usage, command, option, section, subject,
};
use crate::{Bootstrap, admin_at, cluster, java_exceptions, print_line, style, table};
use ottla_balance::Voter;
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, To};
use ottla_config::Properties;
use ottla_disk::storage::meta_properties;
use ottla_messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_messages::describe_quorum_request as asked;
use ottla_messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_messages::describe_quorum_response::{DescribeQuorumResponse, PartitionData, ReplicaState};
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_system as system;
use ottla_types::{ErrorCode, Uuid};
use std::path::Path;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla metadata-quorum",
    about: "Describe the KRaft quorum, add and remove controllers",
    sections: &[
        CONNECTION,
        section("Options", &[COMMAND_CONFIG, SHORT_HELP]),
    ],
    commands: &[
        command("describe", "Print the state of the quorum, with --status or --replication", &[section("Options", &[
            option("--status", "Print the leader, the voters, the observers and the largest lag"),
            option("--replication", "Print how far each node has replicated the metadata log"),
            option("--human-readable", "With --replication, print ages instead of timestamps"),
            SHORT_HELP,
        ])]),
        command("add-controller", "Make the controller in --command-config a voter. Run it on that node", &[
            section("Options", &[DRY_RUN, SHORT_HELP]),
        ]),
        command("remove-controller", "Remove a voter from the quorum", &[section("Options", &[
            option("-i, --controller-id <ID>", "The controller's node id").number(Integer).required(),
            option("-d, --controller-directory-id <ID>",
                "The controller's directory id, as printed by describe").required(),
            option("--unregister", "Afterwards, also remove its registration").since_kafka_4_4(),
            DRY_RUN,
            SHORT_HELP,
        ])]).of(subject("<ID>", "--controller-id")).effect(Destructive),
    ],
    examples: &[
        ("Find the active controller", "ottla metadata-quorum describe --status"),
        ("Check whether a new controller has caught up",
         "ottla metadata-quorum describe --replication --human-readable"),
        ("Make a new controller a voter",
         "ottla metadata-quorum add-controller --bootstrap-server localhost:9092 --command-config \
          controller.properties"),
    ],
    ..Usage::EMPTY
};

const DRY_RUN: OptionDeclaration = option("--dry-run", "Only print the change, without contacting the cluster");

/// The name under which the protocol addresses the metadata log. It has only partition 0.
const TOPIC: &str = "__cluster_metadata";

/// The advice that other tools print before `add_voter_command`.
pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse(&USAGE, &arguments)?;
    let config = arguments.text("--command-config");
    if let Some(missing) = config.filter(|file| !Path::new(file).exists()) {
        return Err(ToolExit::failed(format!("Properties file {missing} does not exists!")));
    }
    let bootstrap = Bootstrap::new(
        arguments.text("--bootstrap-server"),
        arguments.text("--bootstrap-controller"),
    );
    let mut client = admin_at(&bootstrap.map_err(ToolExit::failed)?, config).await?;
    let dry = arguments.has("--dry-run");
    let done = match arguments.command {
        "describe" => describe(&mut client, &arguments).await,
        "add-controller" => match config {
            Some(file) => add(&mut client, &in_file(file)?, dry).await,
            None => Err(
                "You must supply the configuration file of the controller you are adding when using add-controller."
                    .to_owned(),
            ),
        },
        _ => remove(&mut client, &arguments, dry).await,
    };
    done.map_err(ToolExit::failed)
}

fn exception_of(failure: ClientError) -> String {
    java_exceptions::exception(&failure)
}

async fn describe(client: &mut Client, arguments: &Arguments) -> Result<(), String> {
    let readable = arguments.has("--human-readable");
    match (arguments.has("--status"), arguments.has("--replication")) {
        (true, true) => Err("Only one of --status or --replication should be specified with describe sub-command"),
        (false, false) => Err("One of --status or --replication must be specified with describe sub-command"),
        (true, false) if readable => Err("The option --human-readable is only supported along with --replication"),
        (status, _) => {
            let cluster_id = client.cluster(false).await.map_err(exception_of)?.cluster_id;
            let (quorum, partition) = quorum(client).await.map_err(exception_of)?;
            if status {
                show_status(&cluster_id, &quorum, &partition)
            } else {
                show_replication(&partition, readable)?
            }
            return Ok(());
        }
    }
    .map_err(str::to_owned)
}

/// Sends DescribeQuorum. Returns the response, which has the endpoints of the nodes, and the state of the metadata
/// log's only partition.
pub async fn quorum(client: &mut Client) -> Result<(DescribeQuorumResponse, PartitionData), ClientError> {
    let request = DescribeQuorumRequest {
        topics: vec![asked::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![asked::PartitionData { partition_index: 0 }],
        }],
    };
    let mut answer = client.ask("describeMetadataQuorum", To::Anyone, &request).await?;
    ClientError::check_all(&answer)?;
    let partition = answer
        .topics
        .pop()
        .and_then(|mut topic| topic.partitions.pop())
        .unwrap_or_default();
    Ok((answer, partition))
}

/// The voters, and whether they keep up. The leader reports its current time for itself, so the clock of this machine
/// does not matter.
pub fn voters(partition: &PartitionData) -> Vec<Voter> {
    // A voter that runs fetches about twice per second.
    const MAX_LAG_MS: i64 = 3000;
    let voters = partition.current_voters.iter();
    let now = voters
        .clone()
        .map(|voter| voter.last_caught_up_timestamp)
        .max()
        .unwrap_or(0);
    Vec::from_iter(voters.map(|voter| Voter {
        id: voter.replica_id,
        directory: voter.replica_directory_id,
        is_alive: now.saturating_sub(voter.last_caught_up_timestamp) <= MAX_LAG_MS,
    }))
}

fn leader(partition: &PartitionData) -> Option<&ReplicaState> {
    partition
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == partition.leader_id)
}

/// Prints `describe --status`. The lag is that of the voter with the shortest log, in offsets and in milliseconds; the
/// latter is -1 if it is unknown.
fn show_status(cluster_id: &str, quorum: &DescribeQuorumResponse, partition: &PartitionData) {
    let (mut lag, mut late) = (0, 0);
    let last = partition.current_voters.iter().min_by_key(|voter| voter.log_end_offset);
    if let Some((leader, last)) = leader(partition).zip(last) {
        lag = leader.log_end_offset.saturating_sub(last.log_end_offset);
        let known = leader.last_caught_up_timestamp >= 0 && last.last_caught_up_timestamp >= 0;
        late = if leader.replica_id == last.replica_id {
            0
        } else if known {
            leader
                .last_caught_up_timestamp
                .saturating_sub(last.last_caught_up_timestamp)
        } else {
            -1
        };
    }
    let nodes = |replicas: &[ReplicaState]| {
        let nodes: Vec<String> = replicas.iter().map(|replica| node(quorum, replica)).collect();
        format!("[{}]", nodes.join(", "))
    };
    print_line(format_args!(
        "ClusterId:              {cluster_id}
LeaderId:               {}
LeaderEpoch:            {}
HighWatermark:          {}
MaxFollowerLag:         {lag}
MaxFollowerLagTimeMs:   {late}
CurrentVoters:          {}
CurrentObservers:       {}",
        partition.leader_id,
        partition.leader_epoch,
        partition.high_watermark,
        nodes(&partition.current_voters),
        nodes(&partition.observers),
    ));
}

/// Formats a node like `{"id": 1, "directoryId": "…", "endpoints": ["CONTROLLER://host:9093"]}`.
fn node(quorum: &DescribeQuorumResponse, replica: &ReplicaState) -> String {
    let mut text = format!("{{\"id\": {}", replica.replica_id);
    if replica.replica_directory_id != Uuid::ZERO {
        text += &format!(", \"directoryId\": \"{}\"", replica.replica_directory_id);
    }
    let node = quorum.nodes.iter().find(|node| node.node_id == replica.replica_id);
    let listeners = node.map_or(&[][..], |node| &node.listeners);
    if !listeners.is_empty() {
        let endpoints = listeners
            .iter()
            .map(|own| format!("\"{}\"", endpoint(&own.name, &own.host, own.port)));
        text += &format!(", \"endpoints\": [{}]", endpoints.collect::<Vec<_>>().join(", "));
    }
    text + "}"
}

fn endpoint(name: &str, host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("{name}://[{host}]:{port}")
    } else {
        format!("{name}://{host}:{port}")
    }
}

/// Prints `describe --replication`: a row for the leader, then for each follower and each observer.
fn show_replication(partition: &PartitionData, readable: bool) -> Result<(), String> {
    let end = leader(partition).map_or(0, |leader| leader.log_end_offset);
    let (leaders, followers): (Vec<_>, Vec<_>) = partition
        .current_voters
        .iter()
        .partition(|voter| voter.replica_id == partition.leader_id);
    let leaders = leaders.into_iter().map(|replica| (replica, "Leader"));
    let followers = followers.into_iter().map(|replica| (replica, "Follower"));
    let observers = partition.observers.iter().map(|replica| (replica, "Observer"));
    let titles = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    let mut rows = vec![titles.map(str::to_owned)];
    for (replica, status) in leaders.chain(followers).chain(observers) {
        rows.push([
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            end.saturating_sub(replica.log_end_offset).to_string(),
            when(replica.last_fetch_timestamp, "last fetch", readable)?,
            when(replica.last_caught_up_timestamp, "last caught up", readable)?,
            status.to_owned(),
        ]);
    }
    table::show(&rows);
    Ok(())
}

/// Formats a timestamp, with `readable` as its age. A negative one means unknown and is printed as it is. A timestamp
/// in the future has no age, which is an error.
fn when(time: i64, what: &str, readable: bool) -> Result<String, String> {
    if time < 0 || !readable {
        return Ok(time.to_string());
    }
    let now = system::date();
    if time > 0 && time <= now {
        Ok(format!("{} ms ago", now - time))
    } else {
        Err(format!(
            "Error while computing relative time, possible drift in system clock.\nCurrent timestamp is {now}, {what} timestamp \
         is {time}"
        ))
    }
}

/// Adds a voter to the quorum (KIP-853). `config` is the configuration of the new controller, and its metadata log dir
/// must be readable from here.
async fn add(client: &mut Client, config: &Properties, dry: bool) -> Result<(), String> {
    let controller = Controller::read(config)?;
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 30_000,
        voter_id: controller.id,
        voter_directory_id: controller.directory,
        listeners: controller.listeners.clone(),
        ack_when_committed: true,
    };
    if !dry {
        client.admin_checked(&request).await.map_err(exception_of)?;
    }
    let endpoints = controller
        .listeners
        .iter()
        .map(|listener| endpoint(&listener.name, &listener.host, listener.port));
    print_line(format_args!(
        "{} controller {} with directory id {} and endpoints: {}",
        if dry { "DRY RUN of adding" } else { "Added" },
        controller.id,
        controller.directory,
        endpoints.collect::<Vec<_>>().join(", ")
    ));
    Ok(())
}

/// The controller to add, as described by its configuration and by `meta.properties` in its metadata log dir.
struct Controller {
    id: i32,
    directory: Uuid,
    listeners: Vec<Listener>,
}

impl Controller {
    /// Reads the controller's identity. Without `metadata.log.dir`, the metadata log is in the first of `log.dirs`.
    fn read(config: &Properties) -> Result<Controller, String> {
        let doubtful =
            |what: &str| format!("{what} configuration file. Is this a valid controller configuration file?");
        let id = config.get("node.id").ok_or_else(|| doubtful("node.id not found in"))?;
        let id: i32 = id.trim().parse().map_err(|_| not_a_number(id))?;
        if id < 0 {
            return Err(doubtful("node.id was negative in"));
        }
        if !config
            .get("process.roles")
            .is_some_and(|roles| roles.contains("controller"))
        {
            return Err(doubtful("process.roles did not contain 'controller' in"));
        }
        let dirs = config.get("log.dirs").and_then(|dirs| dirs.trim().split(',').next());
        let folder = config.get("metadata.log.dir").map(String::as_str).or(dirs).ok_or(
            "Neither metadata.log.dir nor log.dirs were found. Is this a valid controller configuration file?",
        )?;
        let found = meta_properties::read(Path::new(folder)).map_err(|error| error.to_string())?;
        let found = found.ok_or_else(|| format!("Unable to read meta.properties from {folder}"))?;
        Ok(Controller {
            id,
            directory: found
                .directory_id
                .ok_or_else(|| format!("No directory id found in {folder}"))?,
            listeners: listeners(config)?,
        })
    }
}

/// Returns the controller's listeners. Addresses in `advertised.listeners` win over those in `listeners`.
fn listeners(config: &Properties) -> Result<Vec<Listener>, String> {
    let names = config
        .get("controller.listener.names")
        .ok_or("controller.listener.names was not found. Is this a valid controller configuration file?")?;
    let keys = ["advertised.listeners", "listeners"]
        .into_iter()
        .filter_map(|key| config.get(key));
    let mut known = Vec::new();
    for text in keys
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|text| !text.is_empty())
    {
        known.push(listener(text).ok_or_else(|| format!("Unable to parse {text} to a broker endpoint"))?);
    }
    let find = |name: &str| {
        let name = name.trim().to_uppercase();
        let found = known.iter().find(|listener| listener.name == name).cloned();
        found.ok_or_else(|| format!("Cannot find information about controller listener name: {name}"))
    };
    names.split(',').map(find).collect()
}

/// Parses a listener like `NAME://host:port`. An empty host becomes `localhost`, and the name is converted to upper
/// case.
fn listener(text: &str) -> Option<Listener> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    Some(Listener {
        name: name.to_uppercase().into(),
        host: if host.is_empty() { "localhost" } else { host }.into(),
        port: port.parse().ok()?,
    })
}

/// Returns Java's message for a text that is not a valid directory id. Such an id is 16 bytes in URL-safe base64.
fn fault(text: &str) -> String {
    let legal = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let letters = text.trim_end_matches('=');
    match letters.chars().find(|letter| !legal(*letter)) {
        _ if text.len() > 24 => {
            let start: String = text.chars().take(24).collect();
            format!("Input string with prefix `{start}` is too long to be decoded as a base64 UUID")
        }
        Some(letter) => format!("Illegal base64 character {:x}", u32::from(letter)),
        None if letters.len() % 4 == 1 => "Last unit does not have enough valid bits".to_owned(),
        None => format!(
            "Input string `{text}` decoded as {} bytes, which is not equal to the expected 16 bytes of a base64-encoded UUID",
            letters.len() * 6 / 8
        ),
    }
}

/// Removes a voter from the quorum. A voter is identified by its node id together with its directory id.
async fn remove(client: &mut Client, arguments: &Arguments, dry: bool) -> Result<(), String> {
    let id: i32 = arguments.number("--controller-id").unwrap_or_default();
    if id < 0 {
        return Err(format!("Invalid negative --controller-id: {id}"));
    }
    let text = arguments.text("--controller-directory-id").unwrap_or_default();
    let directory =
        Uuid::parse(text).ok_or_else(|| format!("Failed to parse --controller-directory-id: {}", fault(text)))?;
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: directory,
    };
    if arguments.has("--unregister") {
        return remove_and_unregister(client, &request, dry).await;
    }
    if !dry {
        remove_voter(client, &request).await.map_err(exception_of)?;
    }
    let done = if dry { "DRY RUN of removing" } else { "Removed" };
    print_line(format_args!(
        "{done} KRaft controller {id} with directory id {directory}"
    ));
    Ok(())
}

/// `remove-controller --unregister` (KIP-1312).
async fn remove_and_unregister(client: &mut Client, request: &RemoveRaftVoterRequest, dry: bool) -> Result<(), String> {
    let (id, directory) = (request.voter_id, request.voter_directory_id);
    let with_advice = |step: &str, failure: ClientError| {
        let tool = style::wording("kafka-cluster.sh", "ottla cluster");
        format!(
            "Failed to {step} {id}: {failure}. To unregister the controller from the cluster, \
             run `{tool} unregister-controller --id {id}`."
        )
    };
    if !dry {
        let removed = remove_voter(client, request).await;
        removed.map_err(|failure| match failure.code {
            // The quorum is static, or the voter is gone already, so only the registration can be removed.
            ErrorCode::UnsupportedVersion | ErrorCode::VoterNotFound => with_advice("remove KRaft voter", failure),
            _ => exception_of(failure),
        })?;
    }
    let done = if dry { "DRY RUN of removing" } else { "Removed" };
    print_line(format_args!(
        "{done} KRaft controller {id} with directory id {directory}"
    ));
    if !dry {
        let unregistered = cluster::unregister_controller(client, id).await;
        unregistered.map_err(|failure| with_advice("unregister controller", failure))?;
    }
    let done = if dry {
        "DRY RUN of unregistering"
    } else {
        "Unregistered"
    };
    print_line(format_args!("{done} KRaft controller {id}"));
    Ok(())
}

async fn remove_voter(client: &mut Client, request: &RemoveRaftVoterRequest) -> Result<(), ClientError> {
    client.admin_checked(request).await.map(drop)
}
