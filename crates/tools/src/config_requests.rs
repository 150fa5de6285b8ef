//! Changes single configs of topics and brokers, as Ottla's own tools need it.

use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{self, BROKER};
use ottla_messages::Message;
use ottla_messages::incremental_alter_configs_request::{AlterConfigsResource, IncrementalAlterConfigsRequest};
use ottla_types::NodeId;

/// A change of a topic's or a broker's configs. An empty value deletes its key.
pub fn set_or_delete(resource_type: i8, name: impl ToString, values: &[(&str, &str)]) -> AlterConfigsResource {
    let values = values
        .iter()
        .map(|&(key, value)| (key, Some(value).filter(|value| !value.is_empty())));
    requests::config_change(resource_type, name, values)
}

/// Makes only one attempt, because the broker may just have died.
pub async fn configure_broker(client: &mut Client, id: NodeId, values: &[(&str, &str)]) -> Result<(), ClientError> {
    let request = requests::alter_configs([set_or_delete(BROKER, id, values)]);
    let version = IncrementalAlterConfigsRequest::LAST_VERSION;
    let answer = client
        .ask_leader(version, "incrementalAlterConfigs", id, &request)
        .await;
    ClientError::check_all(&answer?)
}
