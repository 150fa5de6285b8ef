//! `kafka-cluster`: prints a cluster's id, endpoints and API versions, and unregisters brokers and controllers.

use crate::broker_api_versions::{self, Release};
use crate::commands::{Arguments, NotRun};
use crate::exit::ToolExit;
use crate::usage::Effect::Destructive;
use crate::usage::Number::Integer;
use crate::usage::{SHORT_HELP, Section, Subject, Usage, command, exactly_one, option, section, subject};
use crate::{Bootstrap, admin_at, failures, java_exceptions, print_line, style};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_types::ErrorCode;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla cluster",
    about: "Show the id and the nodes of a cluster, and unregister nodes",
    sections: &[section("Options", &[SHORT_HELP])],
    commands: &[
        command("cluster-id", "Print the cluster id", &[CONNECTION, OPTIONS]),
        command("unregister", "Remove the registration of a broker that will not come back", &[
            section("Broker", &[option("-i, --id <ID>", "The node id").number(Integer).required()]),
            CONNECTION,
            OPTIONS,
        ]).of(NODE).effect(Destructive),
        command("list-endpoints", "List the brokers, or with --bootstrap-controller the controllers", &[
            section("Brokers", &[option("--include-fenced-brokers", "Include fenced brokers")]),
            CONNECTION,
            OPTIONS,
        ]),
        command("unregister-controller", "Remove the registration of a controller that will not come back", &[
            section("Controller", &[option("-i, --id <ID>", "The node id").number(Integer).required()]),
            CONNECTION,
            OPTIONS,
        ]).since_kafka_4_4().of(NODE).effect(Destructive),
        command("api-versions", "Show the API versions of each broker or controller", &[CONNECTION, OPTIONS])
            .since_kafka_4_4(),
    ],
    examples: &[
        ("Print the cluster id", "ottla cluster cluster-id"),
        ("List all brokers, including those that are down", "ottla cluster list-endpoints --include-fenced-brokers"),
        ("Unregister broker 4", "ottla cluster unregister 4"),
    ],
    ..Usage::EMPTY
};

#[rustfmt::skip]
const CONNECTION: Section = exactly_one("Connection", &[
    option("-b, --bootstrap-server <HOST:PORT,...>", "Brokers to connect to"),
    option("-C, --bootstrap-controller <HOST:PORT,...>", "Controllers to connect to, instead of brokers"),
]);

#[rustfmt::skip]
const OPTIONS: Section = section("Options", &[
    option("-c, --command-config <FILE>", "Client properties file, for example with TLS and SASL settings"),
    option("--config <FILE>", "Deprecated name of --command-config"),
    SHORT_HELP,
]);

const NODE: Subject = subject("<ID>", "--id");

const OLD_CONFIG: &str =
    "Option --config has been deprecated and will be removed in a future version. Use --command-config instead.";

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse(&USAGE, &arguments).map_err(NotRun::failing_after_help)?;
    let config = match (arguments.text("--config"), arguments.text("--command-config")) {
        (Some(_), Some(_)) => {
            return Err(ToolExit::failed(
                "--config and --command-config cannot be specified together.",
            ));
        }
        (Some(old), None) => {
            print_line(OLD_CONFIG);
            Some(old)
        }
        (None, config) => config,
    };
    let controllers = arguments.text("--bootstrap-controller");
    let bootstrap = Bootstrap::new(arguments.text("--bootstrap-server"), controllers).map_err(ToolExit::failed)?;
    let mut client = admin_at(&bootstrap, config).await?;
    let node_id = arguments.number("--id").unwrap_or_default();
    let done = match arguments.command {
        "cluster-id" => id(&mut client).await,
        "unregister" => report("Broker", node_id, unregister_broker(&mut client, node_id).await),
        "unregister-controller" => report("Controller", node_id, unregister_controller(&mut client, node_id).await),
        "api-versions" => api_versions(&mut client).await,
        _ => {
            let fenced = arguments.has("--include-fenced-brokers");
            if fenced && controllers.is_some() {
                return Err(ToolExit::failed(
                    "The option --include-fenced-brokers is only supported with --bootstrap-server option",
                ));
            }
            endpoints(&mut client, controllers.is_some(), fenced).await
        }
    };
    done.map_err(|failure| ToolExit::failed(java_exceptions::exception(&failure)))
}

async fn id(client: &mut Client) -> Result<(), ClientError> {
    print_line(format_args!("Cluster ID: {}", client.cluster(false).await?.cluster_id));
    Ok(())
}

async fn unregister_broker(client: &mut Client, broker_id: i32) -> Result<(), ClientError> {
    let request = UnregisterBrokerRequest { broker_id };
    client.admin_checked(&request).await.map(drop)
}

/// Removes the registration of a controller (KIP-1312). The voters of the quorum stay the same.
pub async fn unregister_controller(client: &mut Client, controller_id: i32) -> Result<(), ClientError> {
    let request = UnregisterControllerRequest { controller_id };
    client.admin_checked(&request).await.map(drop)
}

/// Prints the outcome of unregistering a node. Kafka's tool succeeds even if the cluster does not support the request.
fn report(role: &str, node_id: i32, outcome: Result<(), ClientError>) -> Result<(), ClientError> {
    match outcome {
        Ok(()) => print_line(format_args!("{role} {node_id} is no longer registered.")),
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => {
            let role = role.to_lowercase();
            failures::report_openly(format_args!(
                "The target cluster does not support the {role} unregistration API."
            ));
        }
        Err(failure) => return Err(failure),
    }
    Ok(())
}

/// Prints the APIs of each broker, or of each controller if the client talks to controllers. A node that cannot be
/// asked does not end the tool.
async fn api_versions(client: &mut Client) -> Result<(), ClientError> {
    let mut nodes = client.cluster(false).await?.brokers;
    nodes.sort_by_key(|node| node.broker_id);
    for node in nodes {
        let apis = match client.served(node.broker_id).await {
            Ok(served) => broker_api_versions::api_list(&served, Release::Kafka44),
            Err(failure) if !style::is_kafka() => {
                broker_api_versions::report_silent(node.broker_id, &failure);
                continue;
            }
            Err(failure) => format!("ERROR: {}", java_exceptions::exception(&failure)),
        };
        let rack = node.rack.as_deref().unwrap_or("null");
        print_line(format_args!(
            "{}:{} (id: {} rack: {rack} isFenced: {}) -> {apis}",
            node.host, node.port, node.broker_id, node.is_fenced
        ));
    }
    Ok(())
}

/// Prints a table of the brokers, or with `controllers` of the controllers. `fenced` includes fenced brokers.
async fn endpoints(client: &mut Client, controllers: bool, fenced: bool) -> Result<(), ClientError> {
    let cluster = client.cluster(fenced).await?;
    let nodes = cluster.brokers.iter();
    let hosts = nodes.clone().map(|node| node.host.len()).max().unwrap_or(100);
    let racks = nodes
        .clone()
        .filter_map(|node| node.rack.as_ref())
        .map(|rack| rack.len())
        .max()
        .unwrap_or(10);
    let line = |id: &str, host: &str, port: &str, rack: &str, state: &str, kind: &str| {
        // Controllers have no such column, because they cannot be fenced.
        let state = if controllers {
            String::new()
        } else {
            format!("{state:<10} ")
        };
        print_line(format_args!(
            "{id:<10} {host:<hosts$} {port:<10} {rack:<racks$} {state}{kind:<15}"
        ));
    };
    line("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE");
    for node in nodes {
        let rack = node.rack.as_deref().unwrap_or("null");
        let state = if node.is_fenced { "fenced" } else { "unfenced" };
        let kind = if controllers { "controller" } else { "broker" };
        line(
            &node.broker_id.to_string(),
            &node.host,
            &node.port.to_string(),
            rack,
            state,
            kind,
        );
    }
    Ok(())
}
