//! Changes dynamic configs in a simulated cluster.

use crate::client::Client;
use ottla_schema::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_schema::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use std::time::Duration;
use tokio::time::sleep;

// Resource types.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const GROUP: i8 = 32;

/// Sets one config, and retries until the cluster has accepted it.
pub async fn set_config(resource_type: i8, resource_name: &str, name: &str, value: &str) {
    let mut client = Client::new("admin", "");
    let config = AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: resource_name.into(),
            configs: vec![config],
        }],
        ..Default::default()
    };
    loop {
        let answer: Result<IncrementalAlterConfigsResponse, _> = client.ask(Client::anybody(), &request, 1).await;
        if answer.is_ok_and(|answer| answer.responses.iter().all(|resource| resource.error_code == 0)) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
}
