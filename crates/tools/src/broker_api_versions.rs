//! `kafka-broker-api-versions`: lists the APIs that each broker supports, and the version that Kafka's own client would
//! use.
//!
//! The latter comes from the table in `apis.txt`, not from this program's client, so that the output equals that of
//! Kafka's tool.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::{admin, print_line};
use ottla_client::client::Client;
use ottla_messages::api_versions_response::ApiVersion;
use std::collections::BTreeMap;

/// The APIs of Kafka's own client: key, name, first and last version. A minus before the key marks APIs between
/// brokers.
const KNOWN: &str = include_str!("apis.txt");

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(include_str!("help/broker-api-versions.txt"), &arguments)?;
    options.help_or_version("This tool helps to retrieve broker version information.")?;
    options.require(&["bootstrap-server"])?;
    let mut client = admin(&options)?;
    let cluster = client.topics("metadata", None).await?;
    for broker in &cluster.brokers {
        let rack = broker.rack.as_deref().unwrap_or("null");
        let api_list = api_list(&mut client, broker.node_id).await;
        print_line(format_args!(
            "{}:{} (id: {} rack: {rack} isFenced: false) -> {api_list}",
            broker.host, broker.port, broker.node_id
        ));
    }
    Ok(())
}

/// Returns the list of APIs for one broker. If the broker cannot be asked, returns the error, so that the other brokers
/// are still listed.
async fn api_list(client: &mut Client, broker: i32) -> String {
    match client.served(broker).await {
        Err(failure) => format!("ERROR: {failure}"),
        Ok(served) => {
            let lines: Vec<String> = lines(&served).into_values().collect();
            format!("(\n\t{}\n)", lines.join(",\n\t"))
        }
    }
}

/// Returns one line per API, ordered by key. Includes client APIs that the broker does not support.
fn lines(served: &[ApiVersion]) -> BTreeMap<i16, String> {
    let mut lines = BTreeMap::new();
    // Begin with every API as UNKNOWN. The second loop replaces the lines of those that have a name.
    for api in served {
        let versions = match (api.min_version, api.max_version) {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first} to {last}"),
        };
        lines.insert(api.api_key, format!("UNKNOWN({}): {versions}", api.api_key));
    }
    for known in KNOWN.lines().filter_map(KnownApi::parse) {
        let KnownApi { key, name, .. } = known;
        let text = match served.iter().find(|api| api.api_key == key) {
            Some(api) => {
                let versions = lines.get(&key).and_then(|line| line.split_once(": "));
                let versions = versions.map(|(_, versions)| versions).unwrap_or_default();
                format!("{name}({key}): {versions} [{}]", known.usable(api))
            }
            None if known.for_clients => format!("{name}({key}): UNSUPPORTED"),
            None => continue,
        };
        lines.insert(key, text);
    }
    lines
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
