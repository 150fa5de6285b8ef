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
use crate::usage::Effect::Destructive;
use crate::usage::{COMMAND_CONFIG, CONNECTION, HELP, Usage, VERSION, actions, option, section};
use crate::{Bootstrap, admin_at, output, style};
use ottla_client::client::failure::ClientError;
use ottla_types::ErrorCode;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla configs",
    about: "Describe and alter configs, quotas and SCRAM credentials",
    sections: &[
        actions(&[
            option("--describe", "Print the configs of one entity, or of all entities of a type"),
            option("--alter", "Set or delete configs of one entity"),
        ]),
        section("Entity", &[
            option("--topic <NAME>", "A topic"),
            option("--group <ID>", "A group"),
            option("--broker <ID>", "One broker"),
            option("--broker-defaults", "All brokers"),
            option("--broker-logger <ID>", "The log levels of a broker"),
            option("--user <NAME>", "The quotas and SCRAM credentials of a user"),
            option("--user-defaults", "The default quotas for users"),
            option("--client <ID>", "The quotas of a client id; can be combined with a user"),
            option("--client-defaults", "The default quotas for client ids"),
            option("--ip <ADDRESS>", "The connection quota of an IP address"),
            option("--ip-defaults", "The default connection quota for IP addresses"),
            option("--client-metrics <NAME>", "A client metrics subscription"),
        ]),
        section("Entity, in the long form", &[
            option("--entity-type <TYPE>",
                "topics, groups, brokers, broker-loggers, users, clients, ips or client-metrics"),
            option("--entity-name <NAME>", "The name or id"),
            option("--entity-default", "Instead of a name: the defaults of brokers, users, clients or ips"),
        ]),
        section("Options", &[
            option("--add-config <KEY=VALUE,...>", "Configs to set. Put a value with commas in brackets: a=[1,2]"),
            option("--add-config-file <FILE>", "Configs to set, from a properties file"),
            option("--delete-config <KEY,...>", "Configs to reset to their defaults").effect(Destructive),
            option("--all", "With --describe, also print defaults and inherited values"),
            output::OPTION,
            COMMAND_CONFIG,
            HELP,
            VERSION,
        ]),
        CONNECTION,
    ],
    notes: "\
`describe --all` shows the configs of a topic, a broker or a group. The quota configs are
producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate and connection_creation_rate.",
    examples: &[
        ("Show all configs of a topic", "ottla configs describe --topic orders --all"),
        ("Keep its records for one day", "ottla configs alter --topic orders --add-config retention.ms=86400000"),
        ("Set the password of a user",
         "ottla configs alter --user alice --add-config 'SCRAM-SHA-256=[password=secret]'"),
    ],
    ..Usage::EMPTY
};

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
            ErrorCode::UnsupportedVersion => ConfigsError::Ended(failure.into()),
            _ => ConfigsError::Unforeseen(style::reason(&failure)),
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
        ConfigsError::Unforeseen(reason) => ToolExit::failed(style::wording(
            format_args!(
                "Error while executing config command with args '{}'\n{reason}",
                arguments.join(" ")
            ),
            &reason,
        )),
    })
}

async fn act(arguments: &[String]) -> Result<(), ConfigsError> {
    let options = Options::parse(&USAGE, arguments)?;
    let format = Output::read(&options, &["alter"])?;
    options.help_or_version()?;
    let entities = Entities::read(&options)?;
    entities.check(&options).await?;
    let bootstrap = Bootstrap::new(options.text("bootstrap-server")?, options.text("bootstrap-controller")?);
    let bootstrap = bootstrap.map_err(|wrong| options.usage(wrong))?;
    let config = options.text("command-config")?;
    let mut client = admin_at(&bootstrap, config)
        .await
        .map_err(|ended| ConfigsError::Unforeseen(ended.into_text()))?;
    if options.has("alter") {
        alter::run(&mut client, &options, &entities).await
    } else if format == Output::Json {
        json::describe(&mut client, &options, &entities).await
    } else {
        describe::run(&mut client, &options, &entities).await
    }
}
