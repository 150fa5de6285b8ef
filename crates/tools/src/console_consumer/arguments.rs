//! Reads the command line of the console consumer. The order of the checks is that of Kafka's tool, so both report the
//! same mistake.

use crate::console_consumer::formatter::Formatter;
use crate::exit::ToolExit;
use crate::java_exceptions::no_such_class;
use crate::options::Options;
use crate::usage::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, HELP, Section, TOPIC, Usage, VERSION, exactly_one, option, section,
};
use crate::{java_order, print_line, properties, schemas};
use ottla_client::client::consumer::Start;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_config::{ConfigError, Properties};
use ottla_system as system;
use ottla_text::java_regex;
use regex::Regex;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla console-consumer",
    about: "Consume records and print them",
    subject: Some(TOPIC.or("--include")),
    sections: &[
        exactly_one("Topics", &[
            option("--topic <NAME>", "The topic to read"),
            option("--include <REGEX>", "Read all topics whose whole name matches"),
        ]),
        section("Reading", &[
            option("--group <ID>", "Join this group and commit offsets [default: a new group, no commits]"),
            option("--from-beginning", "If the group has no committed offset, start with the oldest record"),
            option("--partition <N>", "Read only this partition, without a group"),
            option("--offset <OFFSET>",
                "With --partition, where to start: an offset, earliest or latest (the default)"),
            option("--isolation-level <LEVEL>", "read_committed, or read_uncommitted (the default)"),
            option("--skip-message-on-error", "Log a record that cannot be formatted, and continue"),
            option("--schema-registry <URL>", "Print Avro, Protobuf and JSON Schema records as JSON").only_in_ottla(),
        ]),
        PRINTING,
        CONSUMER,
        section("Deprecated", &[
            option("--consumer.config <FILE>", "Deprecated name of --command-config"),
            option("--consumer-property <KEY=VALUE>", "Deprecated name of --command-property"),
            option("--property <KEY=VALUE>", "Deprecated name of --formatter-property"),
        ]),
    ],
    notes: FORMATTERS,
    examples: &[
        ("Print all records of a topic, and wait for more", "ottla console-consumer orders --from-beginning"),
        ("Print new records with their keys, as a member of a group",
         "ottla console-consumer orders --group shop --formatter-property print.key=true"),
        ("Print one record", "ottla console-consumer orders --partition 0 --offset 42 --max-messages 1"),
    ],
    ..Usage::EMPTY
};

#[rustfmt::skip]
pub const CONSUME: Usage = Usage {
    name: "ottla consume",
    examples: &[
        ("Print all records of a topic, and wait for more", "ottla consume orders --from-beginning"),
        ("Print the first ten records, and exit", "ottla consume orders --from-beginning --max-messages 10"),
        ("Print records with their keys, and continue where the group has stopped",
         "ottla consume orders --group shop --formatter-property print.key=true"),
    ],
    ..USAGE
};

/// This and the next two constants also serve the console share consumer.
#[rustfmt::skip]
pub const PRINTING: Section = section("Printing", &[
    option("--max-messages <N>", "Exit after this many records"),
    option("--timeout-ms <MS>", "Exit if no record arrives for this long"),
    option("--formatter <CLASS>", "One of the formatters below"),
    option("--formatter-property <KEY=VALUE>", "One of the formatter properties below; can be repeated"),
    option("--formatter-config <FILE>", "A file with formatter properties"),
    option("--key-deserializer <CLASS>", "Decode keys with one of the deserializers below"),
    option("--value-deserializer <CLASS>", "Decode values with one of the deserializers below"),
    option("--enable-systest-events", "Print shutdown_complete at the end"),
]);

#[rustfmt::skip]
pub const CONSUMER: Section = section("General options", &[
    BOOTSTRAP_SERVER.required(),
    COMMAND_CONFIG,
    option("--command-property <KEY=VALUE>", "A consumer property, overriding the file; can be repeated"),
    HELP,
    VERSION,
]);

pub const FORMATTERS: &str = "\
Formatter properties:
  print.timestamp, print.partition, print.offset, print.delivery, print.headers, print.key, print.value: true or false
  key.separator (between all parts), line.separator, headers.separator, null.literal, headers.deserializer

Formatters are named org.apache.kafka.tools.consumer.NAMEMessageFormatter:
  Default, Logging, NoOp; for internal topics Offsets, GroupMetadata, ShareGroup, TransactionLog

Deserializers are named org.apache.kafka.common.serialization.NAMEDeserializer:
  String, Bytes, Short, Integer, Long, Float, Double, Boolean, UUID";

/// The options of the console consumer, checked and with defaults.
pub struct ConsumerOptions {
    servers: String,
    properties: Properties,
    pub topic: Option<String>,
    /// Pattern for whole topic names (`--include`). It is used only if `topic` is `None`.
    pub include: Regex,
    /// The only partition to read. If it is set, the consumer joins no group.
    pub partition: Option<i32>,
    /// Where to begin in `partition`. Members of a group use the committed offsets and `auto.offset.reset` instead.
    pub start: Start,
    pub formatter: Formatter,
}

impl ConsumerOptions {
    pub fn read(options: &Options) -> Result<ConsumerOptions, ToolExit> {
        options.help_or_version()?;
        let partition = check(options)?;
        let properties = consumer_properties(options, partition.is_some())?;
        let start = start(options)?;
        options.parsed::<i64>("timeout-ms")?;
        let formatter = formatter(options, options.text("schema-registry")?)?;
        let include = options.text("include")?.unwrap_or_default();
        Ok(ConsumerOptions {
            servers: options.text("bootstrap-server")?.unwrap_or_default().to_owned(),
            properties,
            topic: options.text("topic")?.map(str::to_owned),
            include: java_regex::whole(include)
                .map_err(|_| ToolExit::failed(format!("{include} is an invalid regex.")))?,
            partition,
            start,
            formatter,
        })
    }

    pub fn settings(&self) -> Result<ConsumerSettings, ConfigError> {
        ConsumerSettings::new(&self.servers, &self.properties)
    }
}

/// Checks that the options can be combined. Returns the partition, if one is given.
fn check(options: &Options) -> Result<Option<i32>, ToolExit> {
    options.exactly_one(&["topic", "include"])?;
    let partition = options.parsed("partition")?;
    let wrong = match partition {
        Some(_) if !options.has("topic") => "The topic is required when partition is specified.",
        Some(_) if options.has("from-beginning") && options.has("offset") => {
            "Options from-beginning and offset cannot be specified together."
        }
        None if options.has("offset") => "The partition is required when offset is specified.",
        _ => "",
    };
    if !wrong.is_empty() {
        return Err(options.usage(wrong));
    }
    options.require(&["bootstrap-server"])?;
    Ok(partition)
}

/// The names under which `--command-property` and `--command-config` were given. `old_config` is the deprecated name of
/// the second one.
pub fn renamed_options<'n>(options: &Options, old_config: &'n str) -> Result<(&'n str, &'n str), ToolExit> {
    let names = [
        ("consumer-property", "command-property"),
        (old_config, "command-config"),
    ];
    if let Some((old, new)) = names.iter().find(|(old, new)| options.has(old) && options.has(new)) {
        return Err(options.usage(format_args!(
            "Options --{old} and --{new} cannot be specified together."
        )));
    }
    Ok(names.map(|(old, new)| renamed(options, old, new)).into())
}

/// Returns the name under which an option was given. Warns if that name is deprecated.
fn renamed<'n>(options: &Options, old: &'n str, new: &'n str) -> &'n str {
    if !options.has(old) {
        return new;
    }
    print_line(format_args!(
        "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
    ));
    old
}

/// Builds the consumer's properties. `--command-property` wins over the file in `--command-config`. Without a group id,
/// a random one is made up.
fn consumer_properties(options: &Options, has_partition: bool) -> Result<Properties, ToolExit> {
    let (words, file) = renamed_options(options, "consumer.config")?;
    let file = match options.text(file)? {
        Some(file) => properties::in_file(file)?,
        None => Properties::new(),
    };
    let words = properties::from_arguments(&options.texts(words));
    let group = group(options, [&file, &words], "consumer.config")?;
    if group.is_some() && has_partition {
        return Err(options.usage("Options group and partition cannot be specified together."));
    }
    let mut given = file;
    given.extend(words);
    let from = if options.has("from-beginning") {
        "earliest"
    } else {
        "latest"
    };
    let reset = given
        .entry("auto.offset.reset".to_owned())
        .or_insert_with(|| from.to_owned());
    if options.has("from-beginning") && reset != "earliest" {
        return Err(ToolExit::failed(format!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
        )));
    }
    given
        .entry("client.id".to_owned())
        .or_insert_with(|| "console-consumer".to_owned());
    properties::merge(
        &mut given,
        "isolation.level",
        options,
        "isolation-level",
        "read_uncommitted",
    )?;
    let group = group.unwrap_or_else(|| {
        // A group with a random name is never used again, so its offsets need not be committed.
        given
            .entry("enable.auto.commit".to_owned())
            .or_insert_with(|| "false".to_owned());
        format!("console-consumer-{}", at_random() % 100_000)
    });
    given.insert("group.id".to_owned(), group);
    Ok(given)
}

fn at_random() -> u32 {
    let mut bytes = [0; 4];
    // If this fails, the number is 0. Such consumers are then in the same group and share the partitions.
    let _ = system::fill_random(&mut bytes);
    u32::from_ne_bytes(bytes)
}

/// Returns the group id. Several options can set it, but they must agree.
pub fn group(options: &Options, properties: [&Properties; 2], old_config: &str) -> Result<Option<String>, ToolExit> {
    let mut groups: Vec<&str> = options.text("group")?.into_iter().collect();
    for properties in properties {
        let named = properties.get("group.id").map(String::as_str);
        groups.extend(named.filter(|named| !groups.contains(named)));
    }
    if groups.len() > 1 {
        java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |group| group);
        let shown: Vec<String> = groups.iter().map(|group| format!("'{group}'")).collect();
        let shown = shown.join(", ");
        return Err(options.usage(format_args!(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--{old_config}') do not match. Detected group ids: {shown}"
        )));
    }
    Ok(groups.first().map(|group| (*group).to_owned()))
}

/// Reads `--offset`: `earliest`, `latest` or a number. Without it, `--from-beginning` decides.
fn start(options: &Options) -> Result<Start, ToolExit> {
    let Some(text) = options.text("offset")? else {
        return Ok(if options.has("from-beginning") {
            Start::Earliest
        } else {
            Start::Latest
        });
    };
    match text.to_lowercase().as_str() {
        "earliest" => Ok(Start::Earliest),
        "latest" => Ok(Start::Latest),
        _ => match text.parse() {
            Ok(offset @ 0..) => Ok(Start::At(offset)),
            _ => Err(options.usage(format_args!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
            ))),
        },
    }
}

/// Creates the formatter. `--formatter-property` wins over the deserializer options, and these win over the file in
/// `--formatter-config`.
pub fn formatter(options: &Options, registry: Option<&str>) -> Result<Formatter, ToolExit> {
    let class = options.text("formatter")?;
    if let Some(unknown) = class.filter(|class| !Formatter::is_known(class)) {
        return Err(options.usage(no_such_class(unknown)));
    }
    if options.has("property") && options.has("formatter-property") {
        return Err(options.usage("Options --property and --formatter-property cannot be specified together."));
    }
    let words = renamed(options, "property", "formatter-property");
    let mut given = match options.text("formatter-config")? {
        Some(file) => properties::in_file(file).map_err(|wrong| options.usage(wrong.into_text()))?,
        None => Properties::new(),
    };
    for (option, key) in [
        ("key-deserializer", "key.deserializer"),
        ("value-deserializer", "value.deserializer"),
    ] {
        if let Some(class) = options.text(option)?.filter(|class| !class.is_empty()) {
            given.insert(key.to_owned(), class.to_owned());
        }
    }
    given.extend(properties::from_arguments(&options.texts(words)));
    given.extend(registry.map(|url| (schemas::URL.to_owned(), url.to_owned())));
    Formatter::new(class, &given).map_err(ToolExit::failed)
}
