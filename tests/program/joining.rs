//! Brokers without a controller: how a broker exits that cannot join a cluster, and what running brokers answer
//! meanwhile.

use crate::support::client::Client;
use crate::support::roles::CLUSTER;
use crate::support::{Start, TestFolder, free_port, roles};
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;

const ANOTHER: &str = "AAAAAAAAAAAAAAAAAAAABQ";

#[test]
fn a_broker_that_cannot_register_exits_after_the_timeout_and_logs_the_reason() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path()).start();
    let start = |name: &str, node, cluster, port| {
        let home = folder.join(name);
        std::fs::create_dir(&home).unwrap();
        roles::format(&home, node, cluster, &["data"]);
        roles::broker(Start::on(&home.join("data")), node, port)
    };
    let _first = start("first", 1, CLUSTER, controller.port).start();
    let cases = [
        (
            "its id is taken",
            1,
            CLUSTER,
            controller.port,
            "DUPLICATE_BROKER_REGISTRATION",
        ),
        (
            "another cluster",
            2,
            ANOTHER,
            controller.port,
            "INCONSISTENT_CLUSTER_ID",
        ),
        (
            "nobody there",
            3,
            CLUSTER,
            1,
            "The controller at 127.0.0.1:1 cannot be reached",
        ),
    ];
    // In parallel, because each case waits for the whole registration timeout.
    std::thread::scope(|scope| {
        for (case, node, cluster, port, reason) in cases {
            let start = start(case, node, cluster, port).set("initial.broker.registration.timeout.ms", "4000");
            scope.spawn(move || {
                let output = start.run();
                let said = String::from_utf8_lossy(&output.stderr);
                let last = said.lines().last().unwrap_or_default();
                let expected = "ottla: Shutting down because we were unable to register with the controller quorum.";
                assert_eq!((output.status.code(), last), (Some(1), expected), "{case}: {said}");
                assert!(said.contains(reason), "{case}: {said}");
                assert!(said.matches("Unable to register").count() <= 1, "{case}: {said}");
            });
        }
    });
    let log = controller.kill();
    assert_eq!(log.matches("DuplicateBrokerRegistration").count(), 1, "{log}");
}

#[test]
fn without_a_controller_a_broker_serves_metadata_and_returns_retriable_errors() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let controller = roles::controller(folder.path()).start();
    let broker = roles::broker(Start::on(&folder.join("data")), 1, controller.port).start();
    controller.kill();
    let mut client = broker.client();
    let anybody = InitProducerIdRequest {
        transactional_id: None,
        producer_epoch: -1,
        ..Default::default()
    };
    let answer: InitProducerIdResponse = client.call(4, &anybody).unwrap();
    assert_eq!(answer.error_code, 14, "COORDINATOR_LOAD_IN_PROGRESS");
    let unknown = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some("new".into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let answer: MetadataResponse = client.call(12, &unknown).unwrap();
    assert_eq!(
        (answer.brokers.len(), answer.topics[0].error_code),
        (1, 3),
        "UNKNOWN_TOPIC_OR_PARTITION"
    );
}

fn until_serving(client: &mut Client, brokers: usize) {
    client
        .metadata_when(|metadata| metadata.brokers.len() == brokers)
        .unwrap();
}

#[test]
fn controlled_shutdown_can_be_disabled() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path()).set("broker.session.timeout.ms", "600000");
    let controller = controller.set("ottla.fast.failover.enable", "false").start();
    let start = |node: i32, hands_over| {
        let home = folder.join(&node.to_string());
        std::fs::create_dir(&home).unwrap();
        roles::format(&home, node, CLUSTER, &["data"]);
        let broker = roles::broker(Start::on(&home.join("data")), node, controller.port);
        broker.set("controlled.shutdown.enable", hands_over).start()
    };
    let observer = start(1, "true");
    let mut client = observer.client();
    let silent = start(2, "false");
    until_serving(&mut client, 2);
    assert!(silent.stop().0);
    assert_eq!(client.metadata().unwrap().brokers.len(), 2, "its session goes on");
    let polite = start(3, "true");
    until_serving(&mut client, 3);
    assert!(polite.stop().0);
    until_serving(&mut client, 2);
}

#[test]
fn a_combined_node_tells_the_other_brokers_that_it_shuts_down() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let controller = free_port();
    let both = roles::controller(folder.path())
        .set("process.roles", "broker,controller")
        .set(
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        )
        .set(
            "listeners",
            &format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{controller}"),
        );
    let both = both.start();
    let broker = roles::broker(Start::on(&folder.join("data")), 1, controller).start();
    let mut client = broker.client();
    until_serving(&mut client, 2);
    assert!(both.stop().0);
    until_serving(&mut client, 1);
}
