//! An error in a JAAS text is reported without any part of the password, wherever the text comes from.

use crate::support::{Start, TestFolder, tool, users};
use std::fs;
use std::process::Output;

const KEY: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
/// Each word of the passwords contains this. A shorter text would sometimes occur in the random ids of a broker's log.
const MARK: &str = "Zqxj";
/// Badly quoted passwords, as they are written after `password=`.
const PASSWORDS: [&str; 7] = [
    "Zqxj1 Zqxj2",
    "Zqxj1;Zqxj2 required",
    "Zqxj1=Zqxj2",
    "\"Zqxj1\"Zqxj2\"Zqxj3\"",
    "'Zqxj1 Zqxj2",
    "\"Zqxj1\nZqxj2 Zqxj3\"",
    "Zqxj1;}Zqxj2",
];

fn logins() -> impl Iterator<Item = String> {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let login = move |password| format!("{module} required username=\"admin\" password={password};");
    PASSWORDS.into_iter().map(login)
}

fn write(folder: &TestFolder, name: &str, text: &str) -> String {
    fs::write(folder.join(name), text).unwrap();
    folder.join(name).display().to_string()
}

/// `topic` is a word that shows that the command has failed because of the login.
#[track_caller]
fn assert_refused(output: Output, topic: &str) {
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success() && said.contains(topic), "{said}");
    assert!(!said.contains(MARK), "{said}");
}

#[test]
fn a_start_and_check_config_show_no_part_of_a_password() {
    let folder = TestFolder::make();
    let settings = format!(
        "log.dirs={}\nlisteners=SASL_PLAINTEXT://127.0.0.1:0\nsecurity.inter.broker.protocol=SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n",
        folder.join("data").display()
    );
    let without_login = write(&folder, "plain.properties", &settings);
    for login in logins() {
        let with_login = write(&folder, "login.properties", &format!("{settings}{KEY}={login}"));
        let jaas_file = write(&folder, "jaas.conf", &format!("KafkaServer {{ {login} }};"));
        let options = format!("-Djava.security.auth.login.config={jaas_file}");
        for option in ["--format", "--check-config"] {
            let program = |file: &str| Start::bare().argument(option).argument(file);
            assert_refused(program(&with_login).run(), "JAAS");
            assert_refused(
                program(&without_login).environment("KAFKA_OPTS", &options).run(),
                "jaas",
            );
        }
    }
}

#[test]
fn a_line_break_in_a_password_is_named_as_the_cause() {
    let folder = TestFolder::make();
    for password in ["Zqxj1\n", "Zqxj1\r\n", "Zqxj1\nZqxj2"] {
        let login = format!("a.PlainLoginModule required username=\"admin\" password=\"{password}\";");
        let start = users::broker(&folder.join("data")).set(KEY, &login);
        assert_refused(start.run(), "line break");
    }
}

#[test]
fn tools_and_the_mirror_show_no_part_of_a_password() {
    let folder = TestFolder::make();
    let settings = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    for login in logins() {
        let file = write(&folder, "client", &format!("{settings}sasl.jaas.config={login}"));
        for line in [
            format!("topics --list --bootstrap-server 127.0.0.1:1 --command-config {file}"),
            format!("mirror check --from 127.0.0.1:1 --bootstrap-server 127.0.0.1:1 --from-config {file}"),
        ] {
            assert_refused(tool::command(&line).output().unwrap(), "JAAS");
        }
    }
}

#[test]
fn a_refused_change_shows_no_part_of_a_password_in_the_response_or_the_log() {
    let folder = TestFolder::make();
    let broker = users::broker(&folder.join("data")).start();
    let settings = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=admin-secret;";
    let alter = format!(
        "configs --bootstrap-server 127.0.0.1:{} --command-config {} --alter --entity-type brokers --entity-name 1",
        broker.port,
        write(&folder, "client", settings)
    );
    let change = |login: &str| {
        let file = write(&folder, "change", &format!("{KEY}={login}"));
        let command = tool::command(&format!("{alter} --add-config-file {file}")).output();
        command.unwrap()
    };
    logins().for_each(|login| assert_refused(change(&login), "JAAS"));
    assert_refused(change("a.B required password=\n\"Zqxj1\";"), "Invalid character");
    let (_, said) = broker.stop();
    assert!(!said.contains(MARK), "{said}");
}
