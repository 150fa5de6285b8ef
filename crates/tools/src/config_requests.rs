//! Requests for single configs of topics and brokers, as Ottla's own tools need them.

use crate::configs::alter::{DELETE, SET};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_messages::Message;
use ottla_messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_types::NodeId;

/// Resource types.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;

/// Asks for some configs of these topics or brokers.
pub fn config_request(
    resource_type: i8,
    names: impl IntoIterator<Item = impl ToString>,
    keys: &[&str],
) -> DescribeConfigsRequest {
    let resources = names.into_iter().map(|name| DescribeConfigsResource {
        resource_type,
        resource_name: name.to_string().into(),
        configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
    });
    DescribeConfigsRequest {
        resources: resources.collect(),
        ..DescribeConfigsRequest::default()
    }
}

/// A change of a topic's or a broker's configs. An empty value deletes its key.
pub fn config_change(resource_type: i8, name: impl ToString, values: &[(&str, &str)]) -> AlterConfigsResource {
    let configs = values.iter().map(|&(key, value)| AlterableConfig {
        name: key.into(),
        config_operation: if value.is_empty() { DELETE } else { SET },
        value: Some(value.into()),
    });
    AlterConfigsResource {
        resource_type,
        resource_name: name.to_string().into(),
        configs: configs.collect(),
    }
}

pub fn alter_request(resources: Vec<AlterConfigsResource>) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    }
}

pub fn check_configs(answer: IncrementalAlterConfigsResponse) -> Result<(), ClientError> {
    let mut results = answer.responses.iter();
    results.try_for_each(|result| ClientError::check(result.error_code, result.error_message.as_deref()))
}

/// Makes only one attempt, because the broker may just have died.
pub async fn configure_broker(client: &mut Client, id: NodeId, values: &[(&str, &str)]) -> Result<(), ClientError> {
    let request = alter_request(vec![config_change(BROKER, id, values)]);
    let version = IncrementalAlterConfigsRequest::LAST_VERSION;
    check_configs(
        client
            .ask_leader(version, "incrementalAlterConfigs", id, &request)
            .await?,
    )
}
