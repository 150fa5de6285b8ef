//! A start that takes longer than all timeouts.

use crate::faults::Faults;
use crate::support::log::{plain_batch, read_all};
use crate::support::{Start, TestFolder, free_port, roles};
use std::time::{Duration, Instant};

/// Timeout of a broker's session and of its first registration.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const TOPIC: &str = "slow";

#[test]
fn slow_log_recovery_of_a_combined_node_does_not_block_its_controller() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let port = free_port();
    let timeout = SESSION_TIMEOUT.as_millis().to_string();
    let combined = || {
        let start = Start::on(&folder.join("combined"))
            .set(
                "listeners",
                &format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}"),
            )
            .set("process.roles", "broker,controller")
            .set("node.id", "100")
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.bootstrap.servers", &format!("127.0.0.1:{port}"))
            .set("broker.session.timeout.ms", &timeout)
            .set("broker.heartbeat.interval.ms", "100")
            .set("initial.broker.registration.timeout.ms", &timeout);
        faults.under(start)
    };
    let node = combined().start();
    let mut client = node.client();
    client.create_ready_topic(TOPIC, 1, &[]);
    let sent = plain_batch("r", 3, 100);
    client.append(TOPIC, 0, sent);
    let properties = std::fs::read_to_string(folder.join("combined").join("meta.properties")).unwrap();
    let cluster = properties.lines().find_map(|line| line.strip_prefix("cluster.id="));
    roles::format(folder.path(), 1, cluster.unwrap(), &["other"]);
    let other = roles::broker(Start::on(&folder.join("other")), 1, port)
        .set("broker.heartbeat.interval.ms", "100")
        .start();
    node.kill();

    faults.only_in("/slow-0/");
    faults.reads_take(2 * SESSION_TIMEOUT);
    let began = Instant::now();
    let node = combined().start();
    assert!(
        faults.reads() > 0 && began.elapsed() > 2 * SESSION_TIMEOUT,
        "the recovery was slow"
    );
    faults.reads_take(Duration::ZERO);
    let mut client = node.client();
    client.metadata_when(|metadata| metadata.brokers.len() == 2).unwrap();
    client.await_leaders().unwrap();
    assert_eq!(read_all(&mut client, TOPIC, 0).unwrap().batches.len(), 1);
    let (clean, said) = node.stop();
    drop(other);
    assert!(clean && !said.contains("Broker 1 is fenced"), "{said}");
}
