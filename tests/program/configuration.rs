//! Each setting is honoured, has no meaning here, or is refused, and the program says which.

use crate::support::terminal::Terminal;
use crate::support::{Start, TestFolder};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Command;

/// The exit code of `ottla --check-config` for a file with this text, and all that it prints.
fn check(text: &str) -> (Option<i32>, String) {
    let folder = TestFolder::make();
    let (file, data) = (folder.join("server.properties"), folder.join("data"));
    fs::write(&file, format!("log.dirs={}\n{text}", data.display())).unwrap();
    let output = Start::bare()
        .argument("--check-config")
        .argument(file.to_str().unwrap())
        .run();
    assert!(!data.exists());
    (
        output.status.code(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn check_config_has_a_verdict_for_each_key() {
    let tier = "ottla.remote.storage.url=file:///tier";
    for (setting, others, verdict, code) in [
        ("queued.max.requests=7", "", "honoured", 0),
        ("ottla.log.format=text", "", "honoured", 0),
        ("listener.name.a.plain.sasl.jaas.config=secret", "", "honoured", 0),
        ("ssl.keymanager.algorithm=PKIX", "", "honoured", 0),
        ("num.io.threads=8", "", "no meaning here. Ottla has no such pool", 0),
        (
            "listener.name.a.num.partitions=2",
            "",
            "no meaning here. It cannot be set for a single listener",
            0,
        ),
        (
            "num.partition=2",
            "",
            "unknown, so it is ignored. Did you mean num.partitions?",
            0,
        ),
        ("listener.name.a.ssl.client.aut=required", "", "unknown", 0),
        ("num.partitions=x", "", "refused. Invalid value x", 1),
        (
            "ssl.provider=BCFIPS",
            "num.partitions=x",
            "refused. Ottla has its own TLS library",
            1,
        ),
        (
            "listener.name.a.principal.builder.class=org.apache.kafka.Mine",
            "",
            "refused. Ottla cannot run Java",
            1,
        ),
        ("node.id=1", "broker.id=2", "honoured", 1),
        ("rsm.config.key.prefix=a", tier, "honoured", 0),
        ("rsm.config.fetch.chunk.cache.size=1", tier, "no meaning here", 0),
        ("rsm.config.encryption.enabled=true", tier, "not checked", 1),
    ] {
        let (status, said) = check(&format!("{setting}\n{others}"));
        let key = setting.split('=').next().unwrap();
        assert!(
            said.contains(&format!("{key}: {verdict}")) && !said.contains("secret"),
            "{setting}: {said}"
        );
        assert_eq!(status, Some(code), "{setting}: {said}");
    }
}

#[test]
fn a_start_fails_for_a_refused_key_and_warns_of_one_without_meaning() {
    let folder = TestFolder::make();
    let start = || Start::on(folder.path());
    for (key, value) in [
        ("security.providers", "com.example.Fips"),
        ("remote.log.reader.max.pending.tasks", "5"),
        ("listener.name.plaintext.ssl.protocol", "TLSv1.1"),
        ("replica.selector.class", "com.example.Nearest"),
    ] {
        let said = start().set(key, value).try_start().err().expect(key);
        assert!(
            said.contains(&format!("Invalid value {value} for configuration {key}")),
            "{said}"
        );
    }
    let broker = start()
        .set("num.io.threads", "16")
        .set("num.network.threads", "3")
        .start();
    let (_, log) = broker.stop();
    assert!(log.contains("--check-config says why: num.io.threads\n"), "{log}");
}

#[test]
fn the_commands_that_a_start_shows_in_a_terminal_work() {
    let folder = TestFolder::make();
    let terminal = Terminal::run(&format!("--port 0 --override log.dirs={}", folder.path().display()));
    let mut lines = BufReader::new(terminal).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("Ottla node 1 listens on")));
    let mut run = |label: &str| {
        let command = lines.find_map(|line| Some(line.trim().strip_prefix(label)?.to_owned()));
        let output = Command::new("sh").args(["-c", &command.unwrap()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    run("write:");
    assert_eq!(run("read:"), b"hello\n");
    assert!(lines.next().unwrap().contains("--http 8080"));
}
