//! Stories about the producer and the consumer of the command-line tools.

use crate::client::Client;
use crate::stories::{ALONE, Stage, Story, story};
use crate::tools;
use crate::topics::NUMBERS;
use ottla_schema::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use ottla_schema::alter_client_quotas_response::AlterClientQuotasResponse;
use std::io;

pub const ALL: &[Story] = &[story("throttled-tool", ALONE, |stage| Box::pin(throttled_tool(stage)))];

/// A quota mutes the connection for longer than the producer's request timeout.
async fn throttled_tool(stage: &Stage) {
    let quota = EntryData {
        entity: vec![EntityData {
            entity_type: "client-id".into(),
            entity_name: Some(tools::NAME.into()),
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".into(),
            value: 1_000.0,
            remove: false,
        }],
    };
    let request = AlterClientQuotasRequest {
        entries: vec![quota],
        validate_only: false,
    };
    let answer: io::Result<AlterClientQuotasResponse> = Client::new("admin", "").ask(1, &request, 1).await;
    assert!(answer.is_ok_and(|answer| answer.entries[0].error_code == 0));
    let given = [("retries", "0"), ("request.timeout.ms", "1500"), ("batch.size", "2000")];
    let producer = tools::producer(stage.history.clone(), &given);
    for number in 0..2_000 {
        tools::send(&producer, number).await;
    }
    producer.flush().await;
    stage.judge(NUMBERS.partition(0)).await;
}
