//! The addresses in the voter set of a dynamic quorum, when controllers restart with other listeners (KAFKA-20661).

use crate::support::combined::Nodes;
use crate::support::waiting::{wait_for, wait_until};
use crate::support::{free_address, tool};
use std::fs::OpenOptions;
use std::io::Write;

/// Three nodes whose voter set is in the metadata log.
fn dynamic_quorum() -> Nodes {
    let nodes = Nodes::start("", "");
    let port = nodes.node(1).port;
    // The upgrade is rejected until each voter has reported to the leader.
    let upgrade = format!("features --bootstrap-server 127.0.0.1:{port} upgrade --feature kraft.version=1");
    wait_for(|| tool::run(&upgrade), |ran| ran.code == Some(0));
    nodes
}

fn restart_with(nodes: &mut Nodes, node: i32, setting: &str) {
    nodes.stop(node);
    let mut file = OpenOptions::new().append(true).open(nodes.config(node)).unwrap();
    writeln!(file, "\n{setting}").unwrap();
    nodes.run(&[node]);
}

/// The voters with their addresses, or `None` if node 1 reaches no leader.
fn voters(nodes: &Nodes) -> Option<String> {
    let port = nodes.node(1).port;
    let status = tool::run(&format!(
        "metadata-quorum --bootstrap-server 127.0.0.1:{port} describe --status"
    ));
    let line = status.output.lines().find(|line| line.starts_with("CurrentVoters"));
    line.map(str::to_owned)
}

#[test]
fn wrong_advertised_addresses_do_not_cost_the_quorum_its_leader() {
    let mut nodes = dynamic_quorum();
    let before = wait_for(|| voters(&nodes), Option::is_some);
    for node in [1, 2] {
        let wrong = "advertised.listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:1";
        restart_with(&mut nodes, node, wrong);
    }
    // One of the two misconfigured nodes must now lead, and the other must follow it.
    nodes.kill(&[3]);
    // Both brokers must reach the active controller, also the one in the same process.
    for node in [1, 2] {
        assert_eq!(nodes.client(node).create_topic(&format!("t{node}"), 1, &[]).unwrap(), 0);
    }
    assert_eq!(wait_for(|| voters(&nodes), Option::is_some), before);
}

#[test]
fn a_new_address_that_works_is_written_to_the_voter_set() {
    let mut nodes = dynamic_quorum();
    let address = free_address();
    restart_with(
        &mut nodes,
        3,
        &format!("listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{address}"),
    );
    wait_until(|| voters(&nodes).is_some_and(|voters| voters.contains(&address)));
}
