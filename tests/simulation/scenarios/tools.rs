//! Scenarios about the producer and the consumer of the command-line tools.

use crate::client::Client;
use crate::cluster::CONTROLLER;
use crate::configs::{TOPIC, set_config};
use crate::fault_model::Row;
use crate::scenarios::{ALONE, CLUSTER, Scenario, Stage, scenario};
use crate::tools;
use crate::topics::NUMBERS;
use ottla_messages::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use ottla_messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_system::simulated::net;
use std::io;

pub const ALL: &[Scenario] = &[
    scenario("tool-asks-a-cut-off-broker", Row::A1, CLUSTER, |stage| {
        Box::pin(tool_asks_a_cut_off_broker(stage))
    }),
    scenario("throttled-tool", Row::A1, ALONE, |stage| {
        Box::pin(throttled_tool(stage))
    }),
    scenario("throttled-tool-fills-its-socket", Row::A1, ALONE, |stage| {
        Box::pin(throttled_tool_fills_its_socket(stage))
    }),
];

/// The broker that the producer has asked for metadata is cut off from the cluster, and still names itself as the
/// leader.
async fn tool_asks_a_cut_off_broker(stage: &Stage) {
    stage.let_lead(1).await;
    let producer = tools::producer(stage.history.clone(), &[]);
    for number in 0..2 {
        tools::send(&producer, number).await;
        producer.flush().await;
        for node in [2, 3, CONTROLLER] {
            net::cut(1, node);
            net::cut(node, 1);
        }
    }
    net::heal_all();
    stage.judge(NUMBERS.partition(0)).await;
}

/// A quota mutes the connection for longer than the producer's request timeout.
async fn throttled_tool(stage: &Stage) {
    limit_tools(1_000.0).await;
    write_without_retries(stage, 2_000, &[("batch.size", "2000")]).await;
}

/// The same with requests that are too large for the socket's buffer, so that the producer is writing when it is
/// throttled.
async fn throttled_tool_fills_its_socket(stage: &Stage) {
    for config in ["internal.segment.bytes", "max.message.bytes"] {
        set_config(TOPIC, NUMBERS.name, config, "1000000").await;
    }
    limit_tools(40_000.0).await;
    write_without_retries(stage, 100_000, &[("batch.size", "900000"), ("acks", "1")]).await;
}

async fn limit_tools(bytes_per_second: f64) {
    let quota = EntryData {
        entity: vec![EntityData {
            entity_type: "client-id".into(),
            entity_name: Some(tools::NAME.into()),
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".into(),
            value: bytes_per_second,
            remove: false,
        }],
    };
    let request = AlterClientQuotasRequest {
        entries: vec![quota],
        validate_only: false,
    };
    let answer: io::Result<AlterClientQuotasResponse> = Client::new("admin", "").ask(1, &request, 1).await;
    assert!(answer.is_ok_and(|answer| answer.entries[0].error_code == 0));
}

async fn write_without_retries(stage: &Stage, records: u64, properties: &[(&str, &str)]) {
    let given = [&[("retries", "0"), ("request.timeout.ms", "1500")], properties].concat();
    let producer = tools::producer(stage.history.clone(), &given);
    for number in 0..records {
        tools::send(&producer, number).await;
    }
    producer.flush().await;
    stage.judge(NUMBERS.partition(0)).await;
}
