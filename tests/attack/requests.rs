//! Sends very long and repetitive requests of each API: one list has many elements, with either equal or distinct
//! names. The cost must be proportional to the length, other clients must be served, and memory must stay limited.

use crate::stranger;
use crate::support::client::Client;
use crate::support::{Broker, Start, TestFolder, roles, scale};
use ottla_messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_node::api::APIS;
use protocol_tests::declarations::{Declarations, Message, within};
use protocol_tests::sample::{Plan, fill};
use std::io::Write;
use std::time::Duration;

/// Size of a request, and the CPU time that it may take in a debug build. An algorithm that compares all names with
/// each other takes several times as long.
fn limits() -> (usize, Duration) {
    if crate::support::is_exhaustive() {
        (8_000_000, Duration::from_secs(128))
    } else {
        (500_000, Duration::from_secs(8))
    }
}

/// Memory limit of the whole process after all requests.
const MEMORY: usize = 400 << 20;
const PRODUCE: i16 = 0;

/// Builds two requests for each list of the message: one with equal names and one with distinct names.
fn requests(message: &Message, version: i16, size: usize) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    for (holder, fields) in &message.structs {
        for field in fields {
            if !field.array || field.tag.is_some() || !within(field.versions, version) {
                continue;
            }
            for distinct in [false, true] {
                let of = |elements| {
                    let list = (holder.as_str(), field.name.as_str());
                    let plan = Plan {
                        list,
                        elements,
                        distinct,
                    };
                    fill(message, version, plan)
                };
                let (shorter, longer) = (of(1_000).len(), of(2_000).len());
                let request = of(size * 1_000 / (longer - shorter).max(1));
                let names = if distinct { "other names" } else { "the same name" };
                let what = format!("{} {version}, {holder}.{}, {names}", message.name, field.name);
                found.push((what, request));
            }
        }
    }
    found
}

fn ask(client: &mut Client) {
    client.metadata().unwrap();
}

/// Sends a heartbeat, which live brokers need answered in time, because they are fenced otherwise.
fn beat(client: &mut Client) {
    let unknown = BrokerHeartbeatRequest {
        broker_id: 7,
        ..BrokerHeartbeatRequest::default()
    };
    let answer: BrokerHeartbeatResponse = client.call(1, &unknown).unwrap();
    assert_ne!(answer.error_code, 0);
}

/// Attacks all APIs of a listener. Returns the requests that were too expensive.
fn attack(broker: &Broker, controller: bool) -> Vec<String> {
    let declarations = Declarations::load();
    let (size, max) = limits();
    let mut too_expensive = Vec::new();
    let apis = APIS.iter().filter(|api| api.is_on(controller) && api.key != PRODUCE);
    for api in apis.step_by(scale(5, 1)) {
        let message = declarations.request(api.key);
        for (what, request) in requests(message, api.advertised.1, size) {
            let before = broker.processor_time();
            let ask = if controller { beat } else { ask };
            let (waited, ()) = stranger::asking(broker.address(), ask, || {
                let mut client = broker.client();
                client.stream.write_all(&request).unwrap();
                // Waits for a response, or until the broker closes the connection because the request was invalid.
                let _ = client.read_frame();
            });
            let cost = broker.processor_time() - before;
            if cost > max || waited > stranger::TOO_LONG {
                too_expensive.push(format!(
                    "{what}: {cost:?} of the processor, a stranger waited {waited:?}"
                ));
            }
        }
    }
    too_expensive
}

#[test]
fn no_single_request_can_overload_a_broker() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    for topic in ["t0", "__consumer_offsets"] {
        assert_eq!(client.create_topic(topic, 1, &[]).unwrap(), 0);
    }
    client.await_leaders().unwrap();
    let too_expensive = attack(&broker, false);
    assert!(too_expensive.is_empty(), "\n{}", too_expensive.join("\n"));
    assert!(
        broker.memory().is_none_or(|memory| memory.peak < MEMORY),
        "{:?}",
        broker.memory()
    );
    let (clean, said) = broker.stop();
    assert!(clean, "{said}");
}

#[test]
fn no_single_request_can_overload_a_controller() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path()).start();
    let too_expensive = attack(&controller, true);
    assert!(too_expensive.is_empty(), "\n{}", too_expensive.join("\n"));
    let (clean, said) = controller.stop();
    assert!(clean, "{said}");
}
