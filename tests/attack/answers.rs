//! Small requests with very large responses, from many clients at the same time.

use crate::support::client::fetch_request;
use crate::support::waiting::wait_for;
use crate::support::{Start, TestFolder};
use ottla_messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_messages::fetch_response::FetchResponse;
use std::time::Duration;

const GROUP: i8 = 32;

#[test]
fn describing_configs_of_nonexistent_groups_does_not_fill_the_memory() {
    const CLIENTS: usize = 8;
    const MAX_BYTES: usize = 400 << 20;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let before = broker.memory().unwrap();
    let ask = |client: usize| {
        let resources = (0..50_000).map(|number| DescribeConfigsResource {
            resource_type: GROUP,
            resource_name: format!("group-{client}-{number}").into(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            include_synonyms: true,
            include_documentation: true,
        };
        let mut client = broker.client();
        client.stream.set_read_timeout(Some(Duration::from_secs(300))).unwrap();
        client.ask(4, &request).unwrap();
        drop(request);
        client.read_frame().unwrap();
    };
    std::thread::scope(|scope| (0..CLIENTS).for_each(|client| drop(scope.spawn(move || ask(client)))));
    let peak = broker.memory().unwrap().peak;
    assert!(peak < MAX_BYTES, "{} MB", peak >> 20);
    wait_for(
        || broker.memory().unwrap(),
        |memory| memory.now <= before.now + (100 << 20),
    );
}

#[test]
fn a_fetch_of_millions_of_partitions_is_refused_before_it_fills_the_memory() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut request = fetch_request("t", 0, 0);
    request.topics[0].partitions.resize(3_000_000, Default::default());
    let answer = broker.client().call::<_, FetchResponse>(4, &request);
    assert!(answer.is_err());
    broker.client().metadata().unwrap();
}
