//! Kafka's tools under the name `ottla`: short forms, plain errors, exit codes and the environment.

use crate::support::tool::Ran;
use crate::support::{Broker, Start, TestFolder, tool, users};
use std::fs;

const SERVER: &str = "OTTLA_BOOTSTRAP_SERVER";
const CONFIG: &str = "OTTLA_COMMAND_CONFIG";
/// An address that is rejected at once, without a lookup.
const WRONG: &str = "no-port";

fn run_with(variables: &[(&str, &str)], line: &str, input: &str) -> Ran {
    let mut command = tool::command(line);
    command.envs(variables.iter().copied());
    tool::finish(command, input)
}

fn address(broker: &Broker) -> String {
    format!("127.0.0.1:{}", broker.port)
}

/// Runs a command with the broker's address in the environment.
fn run(broker: &Broker, line: &str) -> Ran {
    run_with(&[(SERVER, &address(broker))], line, "")
}

/// Starts a broker with two records in the topic `t`, and the group `g`.
fn broker() -> Broker {
    let broker = Start::bare().arguments(&["--memory", "--port=0"]).start();
    tool::ask(broker.port, "topics create t");
    tool::feed(broker.port, "produce t", "a\nb\n");
    tool::ask(
        broker.port,
        "consumer-groups reset-offsets g --topic t --to-offset 1 --execute",
    );
    broker
}

#[test]
fn a_short_form_prints_the_same_result_as_kafkas_tool() {
    let broker = broker();
    for (short, kafka) in [
        ("topics list", "kafka-topics.sh --list"),
        ("topics describe t", "kafka-topics --describe --topic t"),
        (
            "consumer-groups describe g",
            "kafka-consumer-groups --describe --group g",
        ),
        (
            "configs describe --all --topic t",
            "kafka-configs --describe --all --topic t",
        ),
        ("get-offsets t", "kafka-get-offsets --topic t"),
        ("groups list", "kafka-groups --list"),
        ("cluster cluster-id", "kafka-cluster cluster-id"),
        (
            "consume t --from-beginning --max-messages 2",
            "kafka-console-consumer --topic t --from-beginning --max-messages 2",
        ),
    ] {
        let ran = run(&broker, short);
        assert!(ran.code == Some(0) && !ran.output.is_empty(), "{short}: {ran:?}");
        assert_eq!(ran.output, tool::ask(broker.port, kafka), "{short}");
    }
}

#[test]
fn an_error_is_one_line_on_standard_error_with_at_most_a_hint() {
    let broker = broker();
    for (line, expected) in [
        ("topics", "needs one of these commands"),
        ("topics --list --partitions 1", "--partitions can't be used"),
        ("topics create t", "already exists"),
        ("topics create u --replica-assignment x", "'x' is not a valid number"),
        ("topics describe u", "Topic 'u' does not exist"),
        ("topics list --command-config missing", "Cannot read missing"),
        ("consumer-groups describe h", "Group h not found"),
        ("consumer-groups delete h", "Group 'h' could not be deleted"),
        ("consumer-groups delete-offsets h --topic t", "does not exist"),
        (
            "consumer-groups reset-offsets g --topic t --to-datetime Tx --execute",
            "Tx",
        ),
        ("consume t --partition 9", "no partition 9"),
        ("consumer-groups delete g --dry-run", "--dry-run can't be used"),
        ("consumer-groups validate-regex (", "is invalid"),
        ("share-groups describe h", "not found"),
        ("share-groups delete g", "not a share group"),
        ("share-groups delete-offsets h --topic t", "not found"),
        ("streams-groups describe h", "not found"),
        ("streams-groups delete g", "not a streams group"),
        ("configs describe --topic u", "doesn't exist"),
        (
            "configs alter --broker 1 --add-config num.io.threads=999",
            "num.io.threads",
        ),
        ("acls list", "No Authorizer"),
        ("acls remove --topic t", "--force"),
        ("features upgrade --feature x=1", "Could not upgrade x"),
        ("cluster unregister 9", "not currently registered"),
        ("transactions describe x", "could not be found"),
        ("leader-election u --partition 0 --election-type preferred", "u-0"),
        ("reassign-partitions verify missing", "Cannot read missing"),
        ("get-offsets --topic-partitions t:x", "Invalid rule"),
        ("storage info --config missing", "missing does not exist"),
        ("storage format --config missing", "--cluster-id is required"),
        ("consume t/", "Invalid topics"),
        ("consume t --max-messages x", "--max-messages"),
        ("search --topic u", "no topic u"),
        ("search --topc t", "--topic"),
    ] {
        let ran = run(&broker, line);
        assert!(ran.code != Some(0) && ran.output.is_empty(), "{line}: {ran:?}");
        let lines = Vec::from_iter(ran.errors.lines().filter(|line| !line.starts_with("Acting on cluster")));
        let is_plain = match lines[..] {
            [error] => error.starts_with("ottla: "),
            [error, hint] => error.starts_with("ottla: ") && hint.starts_with("hint: "),
            _ => false,
        };
        let has_java = ["Exception", "java.", "org.apache"]
            .iter()
            .any(|word| ran.errors.contains(word));
        assert!(
            is_plain && !has_java && ran.errors.contains(expected),
            "{line}: {ran:?}"
        );
    }
}

#[test]
fn a_partial_failure_sets_the_exit_code_only_under_the_name_ottla() {
    let broker = broker();
    let ran = run(&broker, "consumer-groups delete g h");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(
        ran.output.contains("successfully: 'g'") && !ran.output.contains("'h'"),
        "{ran:?}"
    );
    let output = tool::ask(broker.port, "kafka-consumer-groups.sh --delete --group h");
    assert!(output.contains("GroupIdNotFoundException"), "{output}");

    let input = format!("{}\nc\n", "x".repeat(1000));
    let options = format!(
        "--topic t --command-property max.request.size=500 --bootstrap-server {}",
        address(&broker)
    );
    assert_eq!(run_with(&[], &format!("produce {options}"), &input).code, Some(1));
    assert_eq!(
        run_with(&[], &format!("kafka-console-producer {options}"), &input).code,
        Some(0)
    );
    assert_eq!(run(&broker, "get-offsets t").output, "t:0:4\n");
}

#[test]
fn resetting_the_offsets_of_an_unknown_group_fails() {
    let ran = run(
        &broker(),
        "consumer-groups reset-offsets h --all-topics --to-earliest --execute",
    );
    assert!(ran.code == Some(1) && ran.errors.contains("Group h"), "{ran:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_command_fails_if_its_output_cannot_be_written() {
    let broker = broker();
    let mut command = tool::command(&format!("topics list --bootstrap-server {}", address(&broker)));
    let ended = command.stdout(fs::File::create("/dev/full").unwrap()).output().unwrap();
    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
}

#[test]
fn a_dot_in_a_topic_name_is_a_wildcard_only_under_kafkas_name() {
    let broker = broker();
    for name in ["pay.v1", "pay-v1"] {
        tool::ask(broker.port, &format!("topics create {name}"));
    }
    let both = "pay-v1\npay.v1\n";
    assert_eq!(tool::ask(broker.port, "kafka-topics --list --topic pay.v1"), both);
    assert_eq!(tool::ask(broker.port, "topics list pay.*"), both);
    tool::ask(broker.port, "topics delete pay.v1");
    assert_eq!(tool::ask(broker.port, "topics list pay.*"), "pay-v1\n");
}

#[test]
fn the_end_of_the_consumers_timeout_is_no_error() {
    let broker = broker();
    let ran = run(&broker, "consume t --timeout-ms 1");
    assert_eq!(
        (ran.code, ran.errors.as_str()),
        (Some(0), "Processed a total of 0 messages\n")
    );
}

#[test]
fn the_help_succeeds_only_under_the_name_ottla() {
    for line in [
        "topics --help",
        "topics create -h",
        "consume -h",
        "transactions list -h",
        "storage -h",
    ] {
        let ran = tool::run(line);
        assert_eq!((ran.code, ran.errors.as_str()), (Some(0), ""), "{line}");
        assert!(ran.output.contains("\nUsage: ottla "), "{line}: {ran:?}");
    }
    assert!(tool::run("topics --help").output.contains("\n  create <TOPIC> "));
    let ran = tool::run("kafka-topics.sh --help");
    assert!(ran.code == Some(1) && ran.errors.contains("\n  --create "), "{ran:?}");
}

#[test]
fn options_win_over_variables_and_kafkas_names_ignore_them() {
    let folder = TestFolder::make();
    // A broker has no use for the variables.
    let start = Start::on(&folder.join("data")).environment(SERVER, WRONG);
    let broker = start.environment(CONFIG, "missing").start();
    let right = address(&broker);
    let file = |name: &str, text: &str| {
        fs::write(folder.join(name), text).unwrap();
        folder.join(name).display().to_string()
    };
    let empty = file("empty", "");
    let good = file("good", &format!("bootstrap.servers={right}"));
    let bad = file("bad", &format!("bootstrap.servers={WRONG}"));
    for (server, config, options, expected) in [
        (right.as_str(), "", String::new(), true),
        (WRONG, "", String::new(), false),
        (WRONG, "", format!("--bootstrap-server {right}"), true),
        (&right, "missing", String::new(), false),
        (&right, "missing", format!("--command-config {empty}"), true),
        (WRONG, "", format!("--command-config {good}"), true),
        (&right, &bad, String::new(), true),
        ("", &good, String::new(), true),
        ("", &empty, String::new(), false),
    ] {
        for command in ["topics list", "features describe", "balance"] {
            let ran = run_with(
                &[(SERVER, server), (CONFIG, config)],
                &format!("{command} {options}"),
                "",
            );
            assert_eq!(
                ran.code == Some(0),
                expected,
                "{server} {config} {command} {options}: {ran:?}"
            );
        }
    }
    let ran = run_with(&[(SERVER, &right)], "kafka-topics --list", "");
    assert_eq!(ran.errors, "--bootstrap-server must be specified\n");
    let line = format!("kafka-topics --list --bootstrap-server {right}");
    assert_eq!(run_with(&[(CONFIG, "missing")], &line, "").code, Some(0));
    assert_eq!(
        run_with(&[(CONFIG, "missing")], "features version-mapping", "").code,
        Some(0)
    );
    // The variable must not become a second address.
    let line = format!("features describe --bootstrap-controller {WRONG}");
    let ran = run_with(&[(SERVER, &right)], &line, "");
    assert!(ran.errors.contains(WRONG), "{ran:?}");
}

#[test]
fn a_command_logs_in_with_the_file_in_the_variable() {
    let folder = TestFolder::make();
    let broker = users::broker(&folder.join("data")).start();
    let file = crate::tool_connections::login_file(&folder, "admin", "admin-secret");
    let variables = [(SERVER, &*address(&broker)), (CONFIG, &file)];
    for (line, input) in [("topics create t", ""), ("produce t", "a\n"), ("search --topic t", "")] {
        let ran = run_with(&variables, line, input);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
    }
}

#[test]
fn a_destructive_command_names_its_cluster() {
    let broker = broker();
    let id = tool::ask(broker.port, "cluster cluster-id").replace("Cluster ID: ", "");
    let server = address(&broker);
    let named = format!("Acting on cluster {} at {server}", id.trim());
    for line in [
        "partitions accept-loss --topic t --partition 0",
        "balance --execute",
        "topics delete t",
    ] {
        let ran = run(&broker, line);
        assert_eq!(
            (ran.code, ran.errors),
            (Some(0), format!("{named} (from {SERVER}).\n")),
            "{line}"
        );
    }
    let ran = tool::run(&format!("topics delete t --if-exists --bootstrap-server {server}"));
    assert_eq!((ran.output, ran.errors), (String::new(), format!("{named}.\n")));
    for line in [
        "topics create u".to_owned(),
        "balance".to_owned(),
        format!("kafka-topics --delete --topic u --bootstrap-server {server}"),
    ] {
        assert_eq!(run(&broker, &line).errors, "", "{line}");
    }
}
