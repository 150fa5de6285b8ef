//! Requests for the configs of many existing and unknown resources: other clients must not be delayed, and the size of
//! responses must be limited.

use crate::stranger;
use crate::support::client::{BROKER, frame};
use crate::support::{Start, TestFolder};
use compact_str::CompactString;
use ottla_messages::{
    Message, alter_configs_request as alter, describe_configs_request as describe,
    incremental_alter_configs_request as incremental,
};
use std::io::Write;

const TOPIC: i8 = 2;
const GROUP: i8 = 32;

/// Number of rows of each kind. Quadratic code would take minutes with them.
const ROWS: usize = 20_000;
/// Maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

fn last<Q: Message>(request: Q) -> (&'static str, Vec<u8>) {
    let name = std::any::type_name::<Q>().rsplit(':').next().unwrap_or_default();
    (name, frame(&request, Q::LAST_VERSION, 1))
}

/// A quarter of the rows repeat an earlier name.
fn some(number: usize) -> CompactString {
    format!("name-{}", number % (ROWS / 4 * 3)).into()
}

fn one(_: usize) -> CompactString {
    "a".into()
}

type Name = fn(usize) -> CompactString;

fn rows<T>(row: impl Fn(usize) -> T) -> Vec<T> {
    (0..ROWS).map(row).collect()
}

fn about_configs(kind: i8, name: Name) -> Vec<(&'static str, Vec<u8>)> {
    let value = Some(CompactString::from("1"));
    vec![
        last(describe::DescribeConfigsRequest {
            // The response describes every config of each resource.
            resources: (0..ROWS / 10)
                .map(|number| describe::DescribeConfigsResource {
                    resource_type: kind,
                    resource_name: name(number),
                    configuration_keys: None,
                })
                .collect(),
            include_synonyms: true,
            include_documentation: true,
        }),
        last(alter::AlterConfigsRequest {
            resources: rows(|number| alter::AlterConfigsResource {
                resource_type: kind,
                resource_name: name(number),
                configs: vec![alter::AlterableConfig {
                    name: "consumer.session.timeout.ms".into(),
                    value: value.clone(),
                }],
            }),
            validate_only: false,
        }),
        last(incremental::IncrementalAlterConfigsRequest {
            resources: rows(|number| incremental::AlterConfigsResource {
                resource_type: kind,
                resource_name: name(number),
                configs: vec![incremental::AlterableConfig {
                    name: "consumer.session.timeout.ms".into(),
                    config_operation: 0,
                    value: value.clone(),
                }],
            }),
            validate_only: false,
        }),
    ]
}

fn about_one_resource(name: Name) -> Vec<(&'static str, Vec<u8>)> {
    let resource_name = CompactString::from("a");
    let long: Vec<String> = (0..5_000).map(|number| number.to_string()).collect();
    vec![
        last(describe::DescribeConfigsRequest {
            resources: vec![describe::DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: resource_name.clone(),
                configuration_keys: Some(rows(name)),
            }],
            ..Default::default()
        }),
        last(incremental::IncrementalAlterConfigsRequest {
            resources: vec![incremental::AlterConfigsResource {
                resource_type: TOPIC,
                resource_name: resource_name.clone(),
                configs: rows(|number| incremental::AlterableConfig {
                    name: name(number),
                    config_operation: 0,
                    value: Some("1".into()),
                }),
            }],
            validate_only: false,
        }),
        last(incremental::IncrementalAlterConfigsRequest {
            resources: (0..20)
                .map(|number| incremental::AlterConfigsResource {
                    resource_type: TOPIC,
                    resource_name: name(number),
                    configs: vec![incremental::AlterableConfig {
                        name: "leader.replication.throttled.replicas".into(),
                        config_operation: 2,
                        value: Some(long.join(",").into()),
                    }],
                })
                .collect(),
            validate_only: false,
        }),
    ]
}

#[test]
fn requests_for_many_configs_do_not_delay_other_clients() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("a", 1, &[]).unwrap(), 0);
    let zero = |_| CompactString::from("0");
    let requests = [one as Name, some].into_iter().flat_map(|name| {
        let mut all = about_configs(GROUP, name);
        all.extend(about_configs(TOPIC, name));
        all.extend(about_one_resource(name));
        all
    });
    for (name, request) in requests.chain(about_configs(BROKER, zero)) {
        let (waited, answer) = stranger::beside(broker.address(), || {
            let mut client = broker.client();
            client.stream.write_all(&request).unwrap();
            client.read_frame().unwrap().len()
        });
        assert!(waited < stranger::TOO_LONG, "{name}: {waited:?}");
        assert!(answer < MAX_RESPONSE_BYTES, "{name}: an answer of {answer} bytes");
    }
}
