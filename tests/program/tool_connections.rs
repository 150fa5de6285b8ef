//! A tool that cannot connect says why, and keeps trying for a while.

use crate::support::certificates::Authority;
use crate::support::terminal::Terminal;
use crate::support::{Start, TestFolder, tool, users};
use ottla_types::ErrorCode;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, Stdio};

const LIST: &str = "topics --list";

/// A tool that runs in the background, with a record on its input. It is killed when it is dropped.
struct Trying(Child);

impl Trying {
    fn start(line: &str, server: &str) -> Trying {
        let mut command = tool::command(&format!("{line} --bootstrap-server {server}"));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"record\n").unwrap();
        Trying(child)
    }

    /// Reads warnings until one contains `expected`. On a busy machine, one about a slow answer may come first.
    #[track_caller]
    fn warns(&mut self, expected: &str) {
        let lines = BufReader::new(self.0.stderr.as_mut().unwrap()).lines();
        let mut seen = Vec::new();
        for line in lines.map_while(Result::ok) {
            if line.contains(expected) {
                return assert!(line.ends_with("Still trying."), "{line}");
            }
            seen.push(line);
        }
        panic!("no warning with {expected:?}: {seen:?}");
    }
}

impl Drop for Trying {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn at(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Returns a socket that keeps its port from being reused, and an address with that port at which no server listens.
fn unused() -> (TcpListener, String) {
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("127.0.0.77:{}", reserved.local_addr().unwrap().port());
    (reserved, address)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.77")]
fn tools_report_a_refused_connection_and_succeed_when_the_broker_appears() {
    let folder = TestFolder::make();
    let (_reserved, address) = unused();
    // Under the name `ottla`, they would give up if the broker takes long to start.
    let lines = [
        "kafka-topics --list",
        "kafka-console-producer --topic t",
        "kafka-console-consumer --topic t --from-beginning --max-messages 1",
    ];
    let mut tools = lines.map(|line| Trying::start(line, &address));
    let expected = format!("cannot connect to {address}: connection refused");
    tools.iter_mut().for_each(|tool| tool.warns(&expected));
    let _broker = Start::on(folder.path())
        .set("listeners", &format!("PLAINTEXT://{address}"))
        .begin();
    for (tool, line) in tools.iter_mut().zip(lines) {
        assert!(tool.0.wait().unwrap().success(), "{line}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.77")]
fn on_a_terminal_the_producer_reports_a_wrong_address_before_the_first_line() {
    let (_reserved, address) = unused();
    let terminal = Terminal::run(&format!("console-producer --topic t --bootstrap-server {address}"));
    let mut lines = BufReader::new(terminal).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("connection refused")));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.77")]
fn commands_give_up_early_if_no_broker_is_running() {
    let (_reserved, address) = unused();
    let lines = [
        "topics list",
        "consumer-groups list",
        "topics delete t",
        "produce t",
        "consume t",
    ];
    for (mut tool, line) in lines.map(|line| Trying::start(line, &address)).into_iter().zip(lines) {
        let errors = std::io::read_to_string(tool.0.stderr.as_mut().unwrap()).unwrap();
        assert_eq!(tool.0.wait().unwrap().code(), Some(1), "{line}: {errors}");
        let expected = format!("Cannot connect to {address}: connection refused\nhint: check that a broker is running");
        assert!(errors.contains(&expected), "{line}: {errors}");
    }
}

#[test]
fn a_tool_reports_that_only_one_side_uses_tls() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let keystore = authority.sign("broker", &["127.0.0.1"]).save(&folder, "broker.pem");
    let secure = authority.broker(&folder.join("secure"), &keystore).start();
    Trying::start(LIST, &at(secure.port)).warns("the broker expects TLS");

    let plain = Start::on(&folder.join("plain")).start();
    let file = folder.join("client.properties");
    std::fs::write(&file, "security.protocol=SSL").unwrap();
    let line = format!("{LIST} --command-config {}", file.display());
    Trying::start(&line, &at(plain.port)).warns("does not use TLS");
}

#[test]
fn a_tool_reports_that_only_one_side_uses_logins() {
    let folder = TestFolder::make();
    let secure = users::broker(&folder.join("secure")).start();
    Trying::start(LIST, &at(secure.port)).warns("requires authentication");

    let plain = Start::on(&folder.join("plain")).start();
    let file = folder.join("client.properties");
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b;";
    let properties = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}");
    std::fs::write(&file, properties).unwrap();
    let file = file.display();
    let server = at(plain.port);
    let ran = tool::run(&format!("{LIST} --command-config {file} --bootstrap-server {server}"));
    assert!(ran.errors.contains("the listener does not use SASL"), "{ran:?}");
}

#[test]
fn a_tool_reports_a_silent_server_and_a_web_server() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    Trying::start(LIST, &silent.local_addr().unwrap().to_string()).warns("no response");

    let web = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut tool = Trying::start(LIST, &web.local_addr().unwrap().to_string());
    std::thread::spawn(move || {
        for mut stream in web.incoming().flatten() {
            let _ = stream.read(&mut [0; 1000]);
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
    });
    tool.warns("a web server");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.77")]
fn a_tool_reports_an_advertised_address_that_it_cannot_reach() {
    let folder = TestFolder::make();
    let (_reserved, address) = unused();
    let start = Start::on(folder.path()).set("advertised.listeners", &format!("PLAINTEXT://{address}"));
    let broker = start.start();
    let expected = format!("{address} (from the cluster's advertised.listeners): connection refused");
    let mut tools = [
        "console-producer --topic t",
        "console-consumer --topic t",
        "consumer-groups --list",
    ]
    .map(|line| Trying::start(line, &at(broker.port)));
    tools.iter_mut().for_each(|tool| tool.warns(&expected));
}

#[test]
fn a_producer_without_retries_loses_nothing_when_its_login_expires() {
    let folder = TestFolder::make();
    let broker = users::broker(&folder.join("data"))
        .set("connections.max.reauth.ms", "3000")
        .start();
    // On a busy machine, this login may expire, too.
    let create = |_| users::come(broker.address(), "admin").create_topic("t", 1, &[]).ok();
    let (attempt, code) = (0..10).find_map(|attempt| Some(attempt).zip(create(attempt))).unwrap();
    let exists = attempt > 0 && code == ErrorCode::TopicAlreadyExists.code();
    assert!(code == 0 || exists, "error {code}");
    let file = login_file(&folder, "admin", "admin-secret");
    let line = "verifiable-producer --topic t --max-messages 5 --throughput 1 --command-config";
    let output = tool::ask(broker.port, &format!("{line} {file}"));
    assert_eq!(output.matches("producer_send_success").count(), 5, "{output}");
}

#[test]
fn tools_end_if_the_password_is_wrong_or_the_topic_is_forbidden() {
    let folder = TestFolder::make();
    let broker = users::broker(&folder.join("data")).start();
    for (tool, password, expected) in [
        ("produce t", "wrong", "Authentication failed"),
        ("consumer-groups list", "wrong", "Authentication failed"),
        ("topics delete t", "wrong", "\nhint: check the credentials"),
        (
            "consume t --partition 0",
            "bob-secret",
            "Not authorized to access topics: [t]",
        ),
    ] {
        let server = at(broker.port);
        let file = login_file(&folder, "bob", password);
        let line = format!("{tool} --bootstrap-server {server} --command-config {file}");
        let ran = tool::finish(tool::command(&line), "record\n");
        assert_eq!((ran.code, ran.output.as_str()), (Some(1), ""), "{ran:?}");
        assert!(
            ran.errors.contains(expected) && !ran.errors.contains("after 60000 ms"),
            "{ran:?}"
        );
    }
}

/// Writes the properties for a PLAIN login, and returns the path of the file.
pub fn login_file(folder: &TestFolder, user: &str, password: &str) -> String {
    let file = folder.join("client.properties");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let login = format!("{module} required username={user} password={password};");
    let properties = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}");
    std::fs::write(&file, properties).unwrap();
    file.display().to_string()
}
