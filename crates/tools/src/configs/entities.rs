//! Finds the entities in a command line of `kafka-configs`, and checks that its options can be combined.
//!
//! An entity is what configs belong to. It is selected either by `--entity-type` with `--entity-name` or
//! `--entity-default`, or by a shorthand like `--topic NAME` or `--user-defaults`.

use crate::configs::{ConfigsError, usage_error};
use crate::exit::ToolExit;
use crate::options::Options;

// The values of `--entity-type`.
pub const TOPICS: &str = "topics";
pub const CLIENTS: &str = "clients";
pub const USERS: &str = "users";
pub const BROKERS: &str = "brokers";
pub const LOGGERS: &str = "broker-loggers";
pub const IPS: &str = "ips";
pub const METRICS: &str = "client-metrics";
pub const GROUPS: &str = "groups";
/// All entity types, in the order in which Kafka's tool lists them in its error message.
const TYPES: [&str; 8] = [TOPICS, CLIENTS, USERS, BROKERS, IPS, METRICS, GROUPS, LOGGERS];

/// Options that name an entity, and its type.
const NAMING: [(&str, &str); 8] = [
    ("topic", TOPICS),
    ("client", CLIENTS),
    ("user", USERS),
    ("broker", BROKERS),
    ("broker-logger", LOGGERS),
    ("ip", IPS),
    ("client-metrics", METRICS),
    ("group", GROUPS),
];
/// Options that select the defaults of a type.
const DEFAULTS: [(&str, &str); 4] = [
    ("client-defaults", CLIENTS),
    ("user-defaults", USERS),
    ("broker-defaults", BROKERS),
    ("ip-defaults", IPS),
];

/// The entities that the command line selects. Only a user and a client can be combined.
pub struct Entities {
    pub types: Vec<String>,
    /// The name for the type at the same index. An empty name means the defaults of that type. With `--describe`, a
    /// missing name means all entities.
    pub names: Vec<String>,
}

impl Entities {
    /// Collects types and names without checking them; `check` does that.
    pub fn read(options: &Options) -> Result<Entities, ToolExit> {
        let mut types: Vec<String> = options.texts("entity-type").into_iter().map(str::to_owned).collect();
        let given = options.mixed(&["entity-name", "entity-default"]);
        let mut names: Vec<String> = given
            .into_iter()
            .map(|(_, name)| name.unwrap_or_default().to_owned())
            .collect();
        for (option, kind) in NAMING {
            if let Some(name) = options.text(option)? {
                types.push(kind.to_owned());
                names.push(name.to_owned());
            }
        }
        for (_, kind) in DEFAULTS.into_iter().filter(|(option, _)| options.has(option)) {
            types.push(kind.to_owned());
            names.push(String::new());
        }
        Ok(Entities { types, names })
    }

    pub fn has(&self, kind: &str) -> bool {
        self.types.iter().any(|known| known == kind)
    }

    fn has_name(&self) -> bool {
        self.names.iter().any(|name| !name.is_empty())
    }

    /// Reports the first mistake in the command line. Afterwards there is at least one type, and with `--alter` a name
    /// for each type. It is async because it resolves the host names of `ips`.
    pub async fn check(&self, options: &Options) -> Result<(), ConfigsError> {
        if options.has("alter") == options.has("describe") {
            return Err(options
                .usage("Command must include exactly one action: --describe, --alter")
                .into());
        }
        options.exclude("describe", &["alter", "add-config", "delete-config"])?;
        self.check_types(options)?;
        self.check_names(options).await?;
        if options.has("describe") {
            self.check_describe(options)
        } else {
            self.check_alter(options)
        }
    }

    /// Checks that there is one known type, or the pair of users and clients.
    fn check_types(&self, options: &Options) -> Result<(), ConfigsError> {
        let types = &self.types;
        let again = |index: &usize| types[..*index].contains(&types[*index]);
        let twice: Vec<&str> = (0..types.len())
            .filter(again)
            .map(|index| types[index].as_str())
            .collect();
        if !twice.is_empty() {
            return Err(usage_error(format!(
                "Duplicate entity type(s) specified: {}",
                twice.join(",")
            )));
        }
        if !options.has("bootstrap-server") && !options.has("bootstrap-controller") {
            return Err(usage_error(
                "Either --bootstrap-server or --bootstrap-controller must be specified.",
            ));
        }
        if let Some(unknown) = types.iter().find(|kind| !TYPES.contains(&kind.as_str())) {
            return Err(usage_error(format!(
                "Invalid entity type {unknown}, the entity type must be one of {} with a --bootstrap-server or \
                 --bootstrap-controller argument",
                TYPES.join(", ")
            )));
        }
        let pair = types.len() == 2 && self.has(USERS) && self.has(CLIENTS);
        match types.len() {
            0 => Err(usage_error("At least one entity type must be specified")),
            1 => Ok(()),
            _ if pair => Ok(()),
            _ => Err(usage_error(format!(
                "Only '{USERS}' and '{CLIENTS}' entity types may be specified together"
            ))),
        }
    }

    /// Checks that only one way of naming entities is used, that brokers are named by their ids, and that addresses can
    /// be resolved.
    async fn check_names(&self, options: &Options) -> Result<(), ConfigsError> {
        let general = ["entity-name", "entity-type", "entity-default"]
            .iter()
            .any(|option| options.has(option));
        let specific = NAMING.iter().chain(&DEFAULTS).any(|(option, _)| options.has(option));
        if general && specific {
            return Err(usage_error(
                "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
            ));
        }
        if options.has("bootstrap-server") && options.has("bootstrap-controller") {
            return Err(usage_error(
                "Only one of --bootstrap-server or --bootstrap-controller can be specified",
            ));
        }
        let kind = &self.types[0];
        for name in self.names.iter().filter(|name| !name.is_empty()) {
            if (self.has(BROKERS) || self.has(LOGGERS)) && name.parse::<i32>().is_err() {
                return Err(usage_error(format!(
                    "The entity name for {kind} must be a valid integer broker id, but it is: {name}"
                )));
            }
            if self.has(IPS) && tokio::net::lookup_host((name.as_str(), 0)).await.is_err() {
                return Err(usage_error(format!(
                    "The entity name for {kind} must be a valid IP or resolvable host, but it is: {name}"
                )));
            }
        }
        Ok(())
    }

    /// Whether one of the types has a default entity that `--entity-default` can select.
    fn has_defaults(&self) -> bool {
        [USERS, CLIENTS, BROKERS, IPS].iter().any(|kind| self.has(kind))
    }

    fn check_describe(&self, options: &Options) -> Result<(), ConfigsError> {
        let types = self.types.join(",");
        if !self.has_defaults() && options.has("entity-default") {
            Err(usage_error(format!(
                "--entity-default must not be specified with --describe of {types}"
            )))
        } else if self.has(LOGGERS) && !self.has_name() {
            Err(usage_error(format!(
                "An entity name must be specified with --describe of {types}"
            )))
        } else {
            Ok(())
        }
    }

    /// Checks that `--alter` has an entity for each type, and something to change.
    fn check_alter(&self, options: &Options) -> Result<(), ConfigsError> {
        let nobody = self.names.is_empty();
        if self.has_defaults() && nobody {
            return Err(usage_error(
                "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips",
            ));
        } else if !self.has_defaults() && !self.has_name() {
            let types = self.types.join(",");
            return Err(usage_error(format!(
                "An entity name must be specified with --alter of {types}"
            )));
        }
        let changes = ["add-config", "add-config-file", "delete-config"].map(|option| options.has(option));
        match changes {
            [true, true, _] => Err(usage_error(
                "Only one of --add-config or --add-config-file must be specified",
            )),
            [false, false, false] => Err(usage_error(
                "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
            )),
            _ if self.types.len() != self.names.len() => {
                Err(usage_error("An entity name must be specified for every entity type"))
            }
            _ => Ok(()),
        }
    }
}
