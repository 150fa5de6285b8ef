//! The command line of the program: commands and their help, `--port`, the defaults for experiments, and systemd.

use crate::support::{Start, TestFolder, free_port, http, tool};
use std::fs;
use std::io::{self};
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

#[test]
fn an_unknown_command_is_named_together_with_the_closest_one() {
    for (line, expected) in [
        (
            "topic --list",
            "there is no command 'topic'. Did you mean `ottla topics`?",
        ),
        ("tpoics", "Did you mean `ottla topics`?"),
        ("kafka-topic.sh --list", "Did you mean `ottla topics`?"),
        ("help consumer-group", "Did you mean `ottla consumer-groups`?"),
        (
            "producer",
            "Did you mean `ottla console-producer` or `ottla producer-perf-test`",
        ),
        (
            "frobnicate",
            "there is no command 'frobnicate'. `ottla --help` lists the commands.",
        ),
        ("start", "`ottla` without a command starts a broker."),
        (
            "metadata-shell --help",
            "Kafka's tool metadata-shell is not supported by Ottla yet.",
        ),
        ("--memory topics", "the command must come first"),
        ("no.properties", "cannot read no.properties"),
    ] {
        let ran = tool::run(line);
        assert_eq!((ran.code, ran.errors.lines().count()), (Some(1), 1), "{line}: {ran:?}");
        assert!(ran.errors.contains(expected), "{line}: {ran:?}");
    }
}

#[test]
fn a_configuration_file_may_have_a_name_like_a_command() {
    let folder = TestFolder::make();
    fs::write(folder.join("topic"), "num.partitions=many").unwrap();
    let mut command = tool::command("topic");
    command.current_dir(folder.path());
    assert!(tool::finish(command, "").errors.contains("Invalid value many"));
}

/// The names under all headings like `Group commands:`.
fn listed_commands(help: &str) -> Vec<&str> {
    let groups = help.split("\n\n").filter_map(|part| part.split_once(" commands:\n"));
    let lines = groups.flat_map(|(_, lines)| lines.lines());
    lines.filter_map(|line| line.split_whitespace().next()).collect()
}

#[test]
fn help_lists_each_command_once_under_a_heading() {
    let help = tool::run("--help").output;
    assert!(help.contains("\n\nSecurity commands:\n  acls "), "{help}");
    let mut names = listed_commands(&help);
    names.sort_unstable();
    // The completion script is made from the commands that the program really has.
    let script = tool::run("completions bash").output;
    assert!(
        script.contains(&format!("'{}'", names.join(" "))),
        "{names:?}\n{script}"
    );
}

#[test]
fn help_prints_the_options_of_each_command() {
    let all = tool::run("help").output;
    let names = listed_commands(&all);
    assert!(names.len() > 25, "{all}");
    for name in names.into_iter().filter(|name| *name != "help") {
        let (help, own) = (tool::run(&format!("help {name}")), tool::run(&format!("{name} --help")));
        assert_eq!((help.code, help.errors.as_str()), (Some(0), ""), "{name}");
        assert_eq!(help.output.trim(), (own.output + &own.errors).trim(), "{name}");
        assert!(help.output.contains(&format!("\nUsage: ottla {name} ")), "{help:?}");
    }
    assert!(tool::run("help topics").output.contains("--output <text|json>"));
    assert!(tool::run("help storage format").output.contains("--cluster-id"));
    assert!(tool::run("help cluster unregister").output.contains("--id"));
}

#[test]
fn the_port_option_sets_the_port_unless_listeners_are_configured() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let refused = tool::run(&format!("--memory --port {port}"));
    assert!(
        refused
            .errors
            .contains(&format!("localhost:{port}: Address already in use"))
            && refused.errors.contains("--port"),
        "{refused:?}"
    );
    let broker = Start::bare().argument("--memory").argument("--port=0").start();
    let metadata = broker.client().metadata().unwrap();
    assert_eq!(metadata.brokers[0].port, i32::from(broker.port));
    let refused = tool::run("--memory --port 0 --override listeners=PLAINTEXT://127.0.0.1:0");
    assert!(
        refused.errors.contains("--port cannot be used if listeners is set"),
        "{refused:?}"
    );
}

#[test]
fn a_node_without_a_file_has_the_page_even_if_its_port_is_busy() {
    // If this fails, another program has the port, which serves as well.
    let _taken = TcpListener::bind("127.0.0.1:9080");
    let folder = TestFolder::make();
    let listener = format!("PLAINTEXT://127.0.0.1:{}", free_port());
    let broker = Start::on(folder.path()).set("listeners", &listener).start();
    let page = broker.page.as_deref().unwrap();
    assert!(page.starts_with("127.0.0.1:") && page != "127.0.0.1:9080", "{page}");
    let connection = http::send(page, "GET / HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    assert!(io::read_to_string(connection).unwrap().contains("<title>"));
    broker.stop();

    let file = folder.join("empty.properties");
    fs::write(&file, "").unwrap();
    for argument in ["--http=off", file.to_str().unwrap()] {
        assert_eq!(Start::on(folder.path()).argument(argument).start().page, None);
    }
}

#[test]
fn a_file_of_client_properties_is_never_used_with_the_default_address() {
    for tool in [
        "doctor",
        "search --topic t",
        "decommission --broker 4",
        "mirror status --from a:1",
    ] {
        let ran = tool::run(&format!("{tool} --command-config /dev/null"));
        assert!(
            ran.code == Some(2) && ran.errors.contains("required arguments"),
            "{ran:?}"
        );
    }
}

#[test]
fn the_file_of_a_broker_with_zookeeper_is_refused() {
    let folder = TestFolder::make();
    let (file, data) = (folder.join("server.properties"), folder.join("data"));
    fs::write(
        &file,
        format!("broker.id=3\nzookeeper.connect=z:2181\nlog.dirs={}", data.display()),
    )
    .unwrap();
    let starts = [
        ("--check-config", Start::bare()),
        ("--format", Start::bare()),
        ("--format", Start::named("kafka-server-start.sh")),
    ];
    for (option, start) in starts {
        let output = start.argument(option).argument(file.to_str().unwrap()).run();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && errors.contains("`ottla mirror`"),
            "{errors}"
        );
        assert!(!data.exists());
    }
}

#[test]
fn groups_do_not_wait_in_the_test_modes() {
    const DELAY: &str = "group.initial.rebalance.delay.ms";
    let folder = TestFolder::make();
    let (empty, set) = (folder.join("empty.properties"), folder.join("set.properties"));
    fs::write(&empty, "").unwrap();
    fs::write(&set, format!("{DELAY}=7")).unwrap();
    let empty = empty.to_str().unwrap();
    let set = set.to_str().unwrap();
    for (arguments, expected, interval, heartbeat) in [
        (vec![], 0, 1000, 5000),
        (vec![empty, "--format"], 3000, 1000, 5000),
        (vec![empty, "--test-controls=127.0.0.1:0"], 0, 0, 100),
        (vec![empty, "--memory"], 0, 0, 100),
        (vec![set, "--memory"], 7, 0, 100),
    ] {
        let start = Start::on(&folder.join("data"));
        let broker = start.arguments(&arguments).start();
        let configs = tool::ask(broker.port, "configs --describe --broker 1 --all");
        assert!(configs.contains(&format!("  {DELAY}={expected} ")), "{arguments:?}");
        for kind in ["consumer", "share", "streams"] {
            for (name, value) in [("assignment", interval), ("heartbeat", heartbeat)] {
                let setting = format!("  group.{kind}.{name}.interval.ms={value} ");
                assert!(configs.contains(&setting), "{arguments:?}: {setting}");
            }
        }
    }
}

#[test]
fn a_formatted_folder_has_no_unsupported_features() {
    for options in ["", "-r 4.4"] {
        let folder = TestFolder::make();
        let (file, data) = (folder.join("server.properties"), folder.join("data"));
        let settings = format!("log.dirs={}", data.display());
        tool::format(&file, &settings, &format!("-t AAAAAAAAAAAAAAAAAAAAAQ -s {options}"));
        let (_, log) = Start::on(&data).start().stop();
        assert!(!log.contains(".version"), "{options}: {log}");
    }
}

#[test]
fn the_service_manager_learns_when_the_node_serves_and_when_it_stops() {
    let folder = TestFolder::make();
    let path = folder.join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let next = || {
        let mut message = [0; 200];
        let length = manager.recv(&mut message).ok()?;
        Some(String::from_utf8_lossy(&message[..length]).into_owned())
    };
    let start = || Start::on(&folder.join("data")).environment("NOTIFY_SOCKET", path.to_str().unwrap());
    let broker = start().start();
    assert!(next().unwrap().starts_with("STATUS=Starting"));
    assert!(next().unwrap().starts_with("READY=1\n"));

    // A second process fails at the lock of the folder, and must never claim to be ready.
    assert!(!start().run().status.success());
    assert!(next().unwrap().starts_with("STATUS=Starting"));
    assert!(broker.stop().0);
    assert!(next().unwrap().starts_with("STOPPING=1\n"));
}

#[test]
fn a_mistyped_flag_or_key_gets_a_suggestion() {
    for (line, expected) in [
        ("--memroy", "'--memory'"),
        ("--host 0.0.0.0", "--override listeners="),
        ("cluster --brokres 3", "'--brokers'"),
        ("topics --lsit", "did you mean --list?"),
        ("cluster kill 1", "type `kill` into the terminal"),
    ] {
        let ran = tool::run(line);
        assert!(
            ran.code != Some(0) && ran.errors.contains(expected) && !ran.errors.contains("'-- "),
            "{line}: {ran:?}"
        );
    }
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).set("num.partitons", "3").start();
    let ran = tool::run(&format!(
        "topics --bootstrap-server 127.0.0.1:{} --create --topic t --config cleanup.polcy=compact",
        broker.port
    ));
    assert!(ran.errors.contains("did you mean cleanup.policy?"), "{ran:?}");
    let (_, log) = broker.stop();
    assert!(log.contains("did you mean num.partitions?"), "{log}");
}
