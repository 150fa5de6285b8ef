//! `kafka-broker-api-versions`: lists the APIs that each broker supports, and the version that Kafka's own client would
//! use.
//!
//! The latter comes from the table in `apis.txt`, not from this program's client, so that the output equals that of
//! Kafka's tool.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::{GENERAL, Usage};
use crate::{admin, failures, print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_types::NodeId;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla broker-api-versions",
    about: "Show the API versions that each broker supports",
    sections: &[GENERAL],
    examples: &[
        ("List the APIs of all brokers", "ottla broker-api-versions"),
        ("Check that authentication works",
         "ottla broker-api-versions --bootstrap-server localhost:9092 --command-config client.properties"),
    ],
    ..Usage::EMPTY
};

/// The APIs of Kafka's own client: key, name, first and last version. A minus before the key marks APIs between
/// brokers.
const KNOWN: &str = include_str!("apis.txt");
/// The lines of that table that are new or different in Kafka 4.4.
const CHANGED_IN_4_4: &str = "\
18 ApiVersions 0 5
28 TxnOffsetCommit 0 6
42 DeleteGroups 0 3
88 StreamsGroupHeartbeat 0 1
89 StreamsGroupDescribe 0 1
93 StreamsGroupTopologyDescriptionUpdate 0 0
94 UnregisterController 0 0";

/// The release of Kafka's client that a node is compared with.
#[derive(Clone, Copy)]
pub enum Release {
    Kafka43,
    /// For `kafka-cluster api-versions`, which Kafka 4.3 does not have.
    Kafka44,
}

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    options.require(&["bootstrap-server"])?;
    let mut client = admin(&options).await?;
    let cluster = client.topics("metadata", None).await?;
    for broker in &cluster.brokers {
        let rack = broker.rack.as_deref().unwrap_or("null");
        let api_list = match client.served(broker.node_id).await {
            Ok(served) => api_list(&served, Release::Kafka43),
            // The other brokers are still listed.
            Err(failure) if !style::is_kafka() => {
                report_silent(broker.node_id, &failure);
                continue;
            }
            Err(failure) => format!("ERROR: {failure}"),
        };
        print_line(format_args!(
            "{}:{} (id: {} rack: {rack} isFenced: false) -> {api_list}",
            broker.host, broker.port, broker.node_id
        ));
    }
    Ok(())
}

pub fn report_silent(node: NodeId, failure: &ClientError) {
    failures::report_as_ottla(format_args!(
        "Cannot get the API versions of node {node}: {}",
        style::reason(failure)
    ));
}

/// Formats one line per API, ordered by key. Includes client APIs that the node does not support.
pub fn api_list(served: &[ApiVersion], release: Release) -> String {
    let versions = |api: &ApiVersion| match (api.min_version, api.max_version) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first} to {last}"),
    };
    // Begin with every API as UNKNOWN. The loop replaces the lines of those that have a name.
    let unknown = |api: &ApiVersion| (api.api_key, format!("UNKNOWN({}): {}", api.api_key, versions(api)));
    let mut lines: BTreeMap<i16, String> = served.iter().map(unknown).collect();
    let changes = match release {
        Release::Kafka43 => "",
        Release::Kafka44 => CHANGED_IN_4_4,
    };
    for known in KNOWN.lines().chain(changes.lines()).filter_map(KnownApi::parse) {
        let KnownApi { key, name, .. } = known;
        let text = match served.iter().find(|api| api.api_key == key) {
            Some(api) => format!("{name}({key}): {} [{}]", versions(api), known.usable(api)),
            None if known.for_clients => format!("{name}({key}): UNSUPPORTED"),
            None => continue,
        };
        lines.insert(key, text);
    }
    format!("(\n\t{}\n)", Vec::from_iter(lines.into_values()).join(",\n\t"))
}

/// An API that Kafka's own client knows.
struct KnownApi {
    key: i16,
    name: &'static str,
    /// The oldest and, in `last`, the newest version that Kafka's client can send.
    first: i16,
    last: i16,
    /// Whether the API is listed as UNSUPPORTED if a broker lacks it. APIs between brokers are just left out.
    for_clients: bool,
}

impl KnownApi {
    fn parse(line: &'static str) -> Option<KnownApi> {
        let mut words = line.split(' ');
        let key = words.next()?;
        Some(KnownApi {
            key: key.trim_start_matches('-').parse().ok()?,
            name: words.next()?,
            first: words.next()?.parse().ok()?,
            last: words.next()?.parse().ok()?,
            for_clients: !key.starts_with('-'),
        })
    }

    /// Describes the highest version that both sides know, or why there is none.
    fn usable(&self, served: &ApiVersion) -> String {
        if self.last < served.min_version {
            "unusable: node too new".to_owned()
        } else if served.max_version < self.first {
            "unusable: node too old".to_owned()
        } else {
            format!("usable: {}", self.last.min(served.max_version))
        }
    }
}
