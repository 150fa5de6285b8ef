//! `kafka-configs`: describes and changes the configs of topics, brokers, clients, users, groups and others.
//!
//! Three pairs of APIs are behind this one tool: those for configs (`describe.rs`, `alter.rs`), for client quotas
//! (`quotas.rs`) and for SCRAM credentials (`users.rs`). The entity type (`entities.rs`) decides which are used.

pub mod alter;
mod describe;
pub mod entities;
mod json;
mod quotas;
mod users;

use crate::configs::entities::Entities;
use crate::exit::ToolExit;
use crate::options::Options;
use crate::output::Output;
use crate::{Bootstrap, connect, output};
use ottla_client::client::failure::ClientError;
use ottla_types::ErrorCode;

const PURPOSE: &str = "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group";

/// Why the tool ends early.
pub enum ConfigsError {
    /// An error that is printed as it is.
    Ended(ToolExit),
    /// An error that Kafka's tool reports together with the command line.
    Unforeseen(String),
}

impl From<ToolExit> for ConfigsError {
    fn from(ended: ToolExit) -> ConfigsError {
        ConfigsError::Ended(ended)
    }
}

impl From<ClientError> for ConfigsError {
    fn from(failure: ClientError) -> ConfigsError {
        match failure.code {
            ErrorCode::UnsupportedVersion => ConfigsError::Ended(ToolExit::failed(failure.to_string())),
            _ => ConfigsError::Unforeseen(failure.to_string()),
        }
    }
}

/// A mistake in the command line.
fn usage_error(text: impl ToString) -> ConfigsError {
    ConfigsError::Ended(ToolExit::failed(text))
}

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    act(&arguments).await.map_err(|wrong| match wrong {
        ConfigsError::Ended(ended) => ended,
        ConfigsError::Unforeseen(reason) => ToolExit::failed(format!(
            "Error while executing config command with args '{}'\n{reason}",
            arguments.join(" ")
        )),
    })
}

async fn act(arguments: &[String]) -> Result<(), ConfigsError> {
    let options = Options::parse_with(include_str!("../help/configs.txt"), &[output::OPTION], arguments)?;
    let format = Output::read(&options, &["alter"])?;
    options.help_or_version(PURPOSE)?;
    let entities = Entities::read(&options)?;
    entities.check(&options).await?;
    let bootstrap = Bootstrap::new(options.text("bootstrap-server")?, options.text("bootstrap-controller")?);
    let bootstrap = bootstrap.map_err(|wrong| options.usage(wrong))?;
    let config = options.text("command-config")?;
    let mut client = connect(&bootstrap, config).map_err(|ended| ConfigsError::Unforeseen(ended.into_text()))?;
    if options.has("alter") {
        alter::run(&mut client, &options, &entities).await
    } else if format == Output::Json {
        json::describe(&mut client, &options, &entities).await
    } else {
        describe::run(&mut client, &options, &entities).await
    }
}
