//! `ottla cluster`: runs controllers and brokers on this machine, and carries out the commands on its standard input.
//!
//! Each node is a process that runs this same program, so `kill` causes a real crash. With test controls or chaos the
//! nodes are threads instead, because they share the rules. `ottla_embedded` runs them in both cases.

mod commands;

use crate::first_steps;
use crate::local_cluster::commands::Command;
use crate::run::{self, TestOptions};
use ottla_disk::storage::limits;
use ottla_embedded::{BinaryOptions, Builder, Error, NodeAction, NodeState, Supervisor};
use ottla_node::logging::Logging;
use ottla_system as system;
use ottla_system::{Next, Worker, announce};
use ottla_types::NodeId;
use std::io::{BufRead, IsTerminal};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Options of the command line.
pub struct ClusterOptions {
    pub builder: Builder,
    pub tests: TestOptions,
    pub until_input_ends: bool,
}

/// Runs a cluster until it is told to stop.
pub fn run(options: ClusterOptions) -> Result<(), Box<dyn std::error::Error>> {
    let program =
        std::env::current_exe().map_err(|error| format!("cannot find the path of the Ottla binary: {error}"))?;
    limits::raise_open_files();
    let binary = BinaryOptions {
        node: None,
        logging: Some(Logging::start().into()),
        program: Some(program),
    };
    run::supervise(options.builder, binary, &options.tests, async |cluster| {
        serve(cluster, options.until_input_ends).await
    })
}

/// Starts the nodes and carries out commands, until `quit` or until the input of a terminal ends.
async fn serve(cluster: Arc<Supervisor>, until_input_ends: bool) -> Result<(), Box<dyn std::error::Error>> {
    cluster.start().await.map_err(|error| match error {
        Error::Node { id, reason } => format!("{} failed to start: {reason}", name(&cluster, id)),
        error => error.to_string(),
    })?;
    for node in cluster.nodes() {
        node.address
            .iter()
            .for_each(|address| announce(format!("{} listens on {address}", node.name)));
    }
    let web_ui_url = cluster.web_ui_url();
    if let Some(url) = &web_ui_url {
        announce(format!("The web UI is at {url}/#brokers"));
    }
    if let Some(url) = cluster.schema_registry_url() {
        announce(format!("The schema registry is at {url}"));
    }
    announce(format!(
        "The cluster is ready: {} (type help for the commands)",
        cluster.bootstrap_servers()
    ));
    first_steps::show(&cluster.bootstrap_servers(), web_ui_url.as_deref());
    let mut lines = input()?;
    while let Some(line) = lines.recv().await {
        match commands::parse(&line) {
            Ok(None) => {}
            Ok(Some(Command::Quit)) => return Ok(()),
            Ok(Some(Command::Help)) => announce(commands::HELP),
            Ok(Some(Command::Status)) => announce(status(&cluster)),
            Ok(Some(Command::To(id, action))) => act(&cluster, id, action).await,
            Err(wrong) => announce(&wrong),
        }
    }
    if until_input_ends || std::io::stdin().is_terminal() {
        Ok(())
    } else {
        // A script started the cluster. Its input may have ended, but the cluster must keep running.
        std::future::pending().await
    }
}

fn name(cluster: &Supervisor, id: NodeId) -> String {
    let found = cluster.nodes().into_iter().find(|node| node.id == id);
    found.map(|node| node.name).unwrap_or_default()
}

fn status(cluster: &Supervisor) -> String {
    let states = cluster.nodes().into_iter().map(|node| {
        let state = match node.state {
            NodeState::Dead => "is dead",
            NodeState::Paused => "is paused",
            NodeState::Running => "runs",
        };
        let isolated = if node.is_isolated { ", isolated" } else { "" };
        format!("{} {state}{isolated}", node.name)
    });
    states.collect::<Vec<_>>().join("; ")
}

/// Carries out a command for one node, and tells the user the result.
async fn act(cluster: &Arc<Supervisor>, id: NodeId, action: NodeAction) {
    if let Err(error) = cluster.act(id, action).await {
        return announce(error);
    }
    let (cluster, name) = (cluster.clone(), name(cluster, id));
    let done = match action {
        NodeAction::Kill => "is dead",
        NodeAction::Pause => "is paused",
        NodeAction::Resume => "has resumed",
        NodeAction::Isolate => "is isolated from the other nodes",
        NodeAction::Heal => "is reconnected to the other nodes",
        // A broker may wait for a dead controller, which the user can only restart if commands still work.
        NodeAction::Restart => {
            return drop(system::spawn(async move {
                match cluster.until_serving(id).await {
                    Ok(()) => announce(format!("{name} has restarted")),
                    Err(why) => announce(format!("{name} failed to start: {why}")),
                }
            }));
        }
    };
    announce(format!("{name} {done}"));
}

/// Reads standard input line by line. A thread does the reading, because it blocks. The channel closes when the input
/// ends.
fn input() -> Result<mpsc::Receiver<String>, String> {
    let (lines, heard) = mpsc::channel(16);
    let read = move || {
        let mut line = Vec::new();
        let read = std::io::stdin().lock().read_until(b'\n', &mut line);
        // Invalid UTF-8 is replaced; such a line is an unknown command.
        let line = String::from_utf8_lossy(&line).into_owned();
        if read.is_ok_and(|read| read > 0) && lines.blocking_send(line).is_ok() {
            Next::After(Duration::ZERO)
        } else {
            Next::Ends
        }
    };
    let reader = Worker::start("commands", read);
    reader
        .map(|_| heard)
        .map_err(|error| format!("cannot start the thread for commands: {error}"))
}
