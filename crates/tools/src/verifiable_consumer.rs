//! `kafka-verifiable-consumer`: reads records as a member of a group, and prints each step as JSON.
//!
//! It is the counterpart of `kafka-verifiable-producer`. System tests read the events of both to check that every
//! acknowledged record arrives.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::usage::Number::Integer;
use crate::usage::{BOOTSTRAP_SERVER, COMMAND_CONFIG, SHORT_HELP, TOPIC, Usage, option, section};
use crate::verifiable_producer::{config, event};
use crate::{exit, failures, print_line, style};
use compact_str::CompactString;
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::consumer::{AssignmentChange, Consumer, Position};
use ottla_client::client::failure::ClientError;
use ottla_system as system;
use ottla_system::Instant;
use ottla_text::json::Json;
use ottla_types::{LeaderEpoch, Offset};
use std::time::Duration;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla verifiable-consumer",
    about: "Consume records and print rebalances and commits as JSON",
    subject: Some(TOPIC),
    sections: &[
        section("Options", &[
            BOOTSTRAP_SERVER.required(),
            option("--topic <NAME>", "The topic to read").required(),
            option("--max-messages <N>", "Exit after this many records [default: never]").number(Integer),
            option("--verbose", "Also print an event for each record"),
            COMMAND_CONFIG,
            option("--consumer.config <FILE>", "Deprecated name of --command-config"),
            SHORT_HELP,
        ]),
        section("Group", &[
            option("--group-id <ID>", "The group to join").required(),
            option("--group-protocol <NAME>", "classic (the default) or consumer"),
            option("--group-instance-id <ID>", "Join as a static member with this id"),
            option("--group-remote-assignor <NAME>", "With the consumer protocol, the assignor to ask the broker for"),
            option("--assignment-strategy <CLASS>", "Has no effect"),
            option("--session-timeout <MS>", "With the classic protocol, sets session.timeout.ms").number(Integer),
            option("--reset-policy <POLICY>", "Sets auto.offset.reset: earliest (the default), latest or none"),
            option("--enable-autocommit", "Commit periodically and without events, not after each poll"),
            option("--close-timeout <MS>", "Timeout for the final commit and for leaving the group [default: 30000]")
                .number(Integer).since_kafka_4_4(),
        ]),
    ],
    examples: &[
        ("Watch a member of a group until Ctrl-C", "ottla verifiable-consumer test --group-id check"),
        ("Print 100 records, with the consumer protocol",
         "ottla verifiable-consumer test --group-id check --group-protocol consumer --max-messages 100 --verbose"),
    ],
    ..Usage::EMPTY
};

/// Maximum number of records of one poll, as in Kafka's consumer.
const AT_ONCE: u64 = 500;

/// Time limit of a single poll.
const POLL: Duration = Duration::from_secs(1);
/// A poll may take this long if it has to join the group.
const TIME_TO_PREPARE: Duration = Duration::from_secs(10);

/// The records of a single poll. They all come from one partition.
#[derive(Default)]
struct PolledRecords {
    topic: CompactString,
    partition: i32,
    /// Number of records in the poll.
    all: u64,
    /// Number of those records that are within `--max-messages`. `first` and `last` are their offsets.
    count: u64,
    first: Offset,
    last: Offset,
    last_epoch: LeaderEpoch,
    /// Events about single records, for `--verbose`.
    shown: Vec<Json>,
}

/// Consumes until it has enough records, an error occurs or a signal arrives. In each case it closes the consumer and
/// prints `shutdown_complete`.
pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse_alone(&USAGE, &words)?;
    let mut consumer = Consumer::new(settings(&arguments)?);
    let signal = system::stop_signal().map_err(ToolExit::failed)?;
    print_line(event("startup_complete", []));
    let consumed = tokio::select! {
        consumed = consume(&mut consumer, &arguments) => Ok(consumed),
        number = signal => Err(number),
    };
    if consumed.is_err() {
        print_line(event("shutdown_requested", []));
    }
    if let Ok(Err(failure)) = &consumed {
        failures::log(
            "org.apache.kafka.tools.VerifiableConsumer",
            format_args!(
                "{}{}",
                style::decoration("Error during processing, terminating consumer process: "),
                style::reason(failure)
            ),
        );
    }
    let revoked = match arguments.number::<i32>("--close-timeout") {
        Some(limit) => {
            consumer
                .close_within(Duration::from_millis(limit.try_into().unwrap_or(0)))
                .await
        }
        None => consumer.close().await,
    };
    if !revoked.is_empty() {
        print_assignment(AssignmentChange::Revoked(revoked));
    }
    print_line(event("shutdown_complete", []));
    if consumed.is_ok() {
        // Kafka's tool prints this event whenever its JVM ends, even without a signal.
        print_line(event("shutdown_requested", []));
    }
    consumed
        .map(drop)
        .map_err(|number| ToolExit::with(exit::by_signal(number)))
}

/// Builds the consumer's settings. The options and their defaults win over the properties file.
fn settings(arguments: &Arguments) -> Result<ConsumerSettings, ToolExit> {
    let mut given = config(&USAGE, arguments, "--consumer.config")?;
    let protocol = arguments.text("--group-protocol").unwrap_or("classic");
    let is_classic = protocol.eq_ignore_ascii_case("classic");
    let options = [
        ("group.protocol", protocol),
        ("group.id", arguments.text("--group-id").unwrap_or_default()),
        (
            "auto.offset.reset",
            arguments.text("--reset-policy").unwrap_or("earliest"),
        ),
        (
            "enable.auto.commit",
            if arguments.has("--enable-autocommit") {
                "true"
            } else {
                "false"
            },
        ),
    ];
    let perhaps = [
        ("session.timeout.ms", "--session-timeout"),
        ("group.instance.id", "--group-instance-id"),
    ];
    let perhaps = perhaps
        .iter()
        .filter_map(|(key, option)| Some((*key, arguments.text(option)?)));
    let assignor = arguments.text("--group-remote-assignor").filter(|_| !is_classic);
    let assignor = assignor.map(|assignor| ("group.remote.assignor", assignor));
    let all = options.into_iter().chain(perhaps).chain(assignor);
    given.extend(all.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let servers = arguments.text("--bootstrap-server").unwrap_or_default();
    ConsumerSettings::new(servers, &given).map_err(ToolExit::failed)
}

/// Polls until `--max-messages` is reached, or forever if it is negative. Unless `--enable-autocommit` is given,
/// commits after each poll that returned records.
async fn consume(consumer: &mut Consumer, arguments: &Arguments) -> Result<(), ClientError> {
    let topic = arguments.text("--topic").unwrap_or_default();
    let max: i64 = arguments.number("--max-messages").unwrap_or(-1);
    let max = u64::try_from(max).unwrap_or(u64::MAX);
    let is_verbose = arguments.has("--verbose");
    let commits = !arguments.has("--enable-autocommit");
    consumer.subscribe(&[topic])?;
    consumer.time_to_prepare = TIME_TO_PREPARE;
    let mut consumed = 0;
    while consumed < max {
        let mut received = PolledRecords::default();
        let mut take = |arrived: &FetchedRecord<'_>| received.take(arrived, max - consumed, is_verbose);
        let polled = consumer.poll(Instant::now() + POLL, &mut take).await;
        // Report rebalances before the records, and even if the poll has failed.
        for (_, change) in consumer.changes.drain(..) {
            print_assignment(change);
        }
        if polled? == 0 {
            continue;
        }
        consumed += received.count;
        received.shown.iter().for_each(print_line);
        received.print_event();
        // Continue after the last counted record, so that other consumers can read those beyond the limit.
        consumer.seek(
            &received.topic,
            received.partition,
            received.last + 1,
            received.last_epoch,
        );
        if commits {
            print_commit(consumer.commit().await, &received);
        }
    }
    Ok(())
}

impl PolledRecords {
    /// Counts a record. Returns whether this poll may deliver more. `wanted` is the number of records that were still
    /// missing before this poll.
    fn take(&mut self, arrived: &FetchedRecord<'_>, wanted: u64, is_verbose: bool) -> bool {
        let offset = arrived.record.offset;
        if self.all == 0 {
            self.topic = arrived.topic.into();
            self.partition = arrived.partition;
            self.first = offset;
        }
        self.all += 1;
        if self.count < wanted {
            self.count += 1;
            (self.last, self.last_epoch) = (offset, arrived.leader_epoch);
            if is_verbose {
                self.shown.push(of_record(arrived));
            }
        }
        self.all < AT_ONCE
    }

    /// Prints the event `records_consumed`. Its outer count includes records beyond `--max-messages`; that of the
    /// partition does not.
    fn print_event(&self) {
        let partition = Json::of([
            ("topic", Json::text(self.topic.as_str())),
            ("partition", Json::number(self.partition)),
            ("count", Json::number(self.count)),
            ("minOffset", Json::number(self.first)),
            ("maxOffset", Json::number(self.last)),
        ]);
        let partitions = Json::List(vec![partition]);
        print_line(event(
            "records_consumed",
            [("count", Json::number(self.all)), ("partitions", partitions)],
        ));
    }
}

fn of_record(arrived: &FetchedRecord<'_>) -> Json {
    let text = |field: Option<&[u8]>| match field {
        Some(bytes) => Json::text(String::from_utf8_lossy(bytes)),
        None => Json::Null,
    };
    event(
        "record_data",
        [
            ("key", text(arrived.record.key)),
            ("value", text(arrived.record.value)),
            ("topic", Json::text(arrived.topic)),
            ("partition", Json::number(arrived.partition)),
            ("offset", Json::number(arrived.record.offset)),
        ],
    )
}

fn print_assignment(change: AssignmentChange) {
    let (name, partitions) = match change {
        AssignmentChange::Revoked(partitions) => ("partitions_revoked", partitions),
        AssignmentChange::Assigned(partitions) => ("partitions_assigned", partitions),
    };
    let partitions = partitions.iter().map(|(topic, partition)| {
        Json::of([
            ("topic", Json::text(topic.as_str())),
            ("partition", Json::number(partition)),
        ])
    });
    print_line(event(name, [("partitions", Json::List(partitions.collect()))]));
}

/// Prints the event `offsets_committed`, also for a failed commit. The offset is that of the next record to read.
fn print_commit(committed: Result<Vec<Position>, ClientError>, received: &PolledRecords) {
    let offset = Json::of([
        ("topic", Json::text(received.topic.as_str())),
        ("partition", Json::number(received.partition)),
        ("offset", Json::number(received.last + 1)),
    ]);
    let offsets = ("offsets", Json::List(vec![offset]));
    print_line(match committed {
        Ok(_) => event("offsets_committed", [offsets, ("success", Json::Bool(true))]),
        Err(failure) => {
            let error = ("error", Json::text(failure.to_string()));
            event("offsets_committed", [offsets, error, ("success", Json::Bool(false))])
        }
    });
}
