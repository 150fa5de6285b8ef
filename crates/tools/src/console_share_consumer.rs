//! `kafka-console-share-consumer`: prints the records of a topic as a member of a share group.
//!
//! The records are printed as by the console consumer. They are acknowledged only after the output was flushed.

use crate::console_consumer::arguments::{CONSUMER, FORMATTERS, PRINTING, formatter, group, renamed_options};
use crate::console_consumer::{Printer, Source, cannot_run};
use crate::exit::ToolExit;
use crate::options::Options;
use crate::properties;
use crate::usage::{TOPIC, Usage, at_most_one, option, section};
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::consumer::share::{Outcome, ShareConsumer};
use ottla_client::client::failure::ClientError;
use ottla_config::Properties;
use ottla_system::Instant;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla console-share-consumer",
    about: "Consume records in a share group and print them",
    subject: Some(TOPIC),
    sections: &[
        section("Reading", &[
            option("--topic <NAME>", "The topic to read").required(),
            option("--group <ID>", "The share group [default: console-share-consumer]"),
            option("--reject-message-on-error", "Reject a record that cannot be formatted, and continue"),
        ]),
        at_most_one("Instead of accepting each record", &[
            option("--release", "Release it for redelivery"),
            option("--reject", "Mark it as failed, so that it is not delivered again"),
        ]),
        PRINTING,
        CONSUMER,
        section("Deprecated", &[
            option("--consumer-config <FILE>", "Deprecated name of --command-config"),
            option("--consumer-property <KEY=VALUE>", "Deprecated name of --command-property"),
            option("--property <KEY=VALUE>", "Deprecated name of --formatter-property"),
        ]),
    ],
    notes: FORMATTERS,
    examples: &[
        ("Take records from a queue", "ottla console-share-consumer jobs --group workers"),
        ("Look at one record and its delivery count, and release it",
         "ottla console-share-consumer jobs --group workers --max-messages 1 --release --formatter-property \
          print.delivery=true"),
    ],
    ..Usage::EMPTY
};

/// The Java class that log lines name as their source.
const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
/// The default of the group id and of the client id.
const NAME: &str = "console-share-consumer";

pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &words)?;
    options.help_or_version()?;
    let topic = options.text("topic")?;
    let topic = topic.ok_or_else(|| options.usage("--topic is a required argument"))?;
    options.require(&["bootstrap-server"])?;
    let outcome = match (options.has("reject"), options.has("release")) {
        (true, true) => return Err(options.usage("At most one of --reject and --release may be specified.")),
        (true, false) => Outcome::Reject,
        (false, true) => Outcome::Release,
        (false, false) => Outcome::Accept,
    };
    let given = consumer_properties(&options)?;
    let formatter = formatter(&options, None)?;
    let mut printing = Printer::new(&options, &formatter, LOGGER)?;
    printing.on_error = options.has("reject-message-on-error").then_some("rejecting");
    let unknown = |reason: String| cannot_run(LOGGER, &reason);
    let servers = options.text("bootstrap-server")?.unwrap_or_default();
    let settings = ConsumerSettings::for_share_group(servers, &given).map_err(|error| unknown(error.to_string()))?;
    let consumer = ShareConsumer::new(settings, topic).map_err(|failure| unknown(failure.to_string()))?;
    let mut source = Acknowledging { consumer, outcome };
    let signal = printing.run(&mut source).await;
    if printing.is_output_closed {
        source.consumer.forget_outcomes();
    }
    source.consumer.close().await;
    printing.finish(signal)
}

/// `--command-property` wins over the file in `--command-config`.
fn consumer_properties(options: &Options) -> Result<Properties, ToolExit> {
    let (words, file) = renamed_options(options, "consumer-config")?;
    let file = options.text(file)?.map(properties::in_file).transpose()?;
    let mut given = file.unwrap_or_default();
    let words = properties::from_arguments(&options.texts(words));
    let group = group(options, [&given, &words], "consumer-config")?;
    given.extend(words);
    given.entry("client.id".to_owned()).or_insert_with(|| NAME.to_owned());
    given.insert("group.id".to_owned(), group.unwrap_or_else(|| NAME.to_owned()));
    Ok(given)
}

/// A share consumer that gives each printed record the same outcome.
struct Acknowledging {
    consumer: ShareConsumer,
    outcome: Outcome,
}

impl Source for Acknowledging {
    async fn poll(&mut self, until: Instant, printing: &mut Printer<'_>) -> Result<usize, ClientError> {
        let mut visit = |arrived: &FetchedRecord<'_>| {
            let outcome = match (printing.print(arrived), printing.on_error) {
                (true, _) => self.outcome,
                (false, Some(_)) => Outcome::Reject,
                (false, None) => Outcome::Release,
            };
            (outcome, printing.goes_on())
        };
        self.consumer.poll(until, &mut visit).await
    }
}
