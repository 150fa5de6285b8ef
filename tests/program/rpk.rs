//! Tests `rpk`, which is the same program under another name, as scripts call it.

use crate::support::certificates::Authority;
use crate::support::tool::Ran;
use crate::support::{Start, TestFolder, provider, tool, users};
use std::os::unix::process::CommandExt;
use std::process::Command;

fn rpk(words: &[&str], variables: &[(&str, &str)], input: &str) -> Ran {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.arg0("rpk").args(words).envs(variables.iter().copied());
    tool::finish(command, input)
}

/// Runs a command that must succeed, and returns its output.
fn done(words: &[&str], variables: &[(&str, &str)], input: &str) -> String {
    let said = rpk(words, variables, input);
    assert_eq!(said.code, Some(0), "{words:?}: {}", said.errors);
    said.output
}

#[test]
fn rpk_accepts_credentials_from_old_and_new_flags_and_the_environment() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let brokers = format!("127.0.0.1:{}", broker.port);
    let at = ("RPK_BROKERS", brokers.as_str());
    let list = ["topic", "list"];
    let old = [
        "--user",
        "admin",
        "--password=admin-secret",
        "--sasl-mechanism",
        "PLAIN",
    ];
    let new = [
        "-X",
        "user=admin",
        "-X",
        "pass=admin-secret",
        "-X",
        "sasl.mechanism=plain",
    ];
    let named = [
        at,
        ("RPK_USER", "admin"),
        ("RPK_PASS", "admin-secret"),
        ("RPK_SASL_MECHANISM", "PLAIN"),
    ];
    done(&[&["topic", "create", "t"], &old[..]].concat(), &[at], "");
    for (words, variables) in [
        ([&list[..], &old].concat(), &[at][..]),
        ([&new[..], &list].concat(), &[at]),
        (list.to_vec(), &named),
        (vec!["topic", "list", "--brokers", &brokers], &named),
    ] {
        let listed = done(&words, variables, "");
        assert!(listed.contains("\nt     1           1"), "{words:?}: {listed}");
    }
    let sent = done(&[&["topic", "produce", "t"], &new[..]].concat(), &[at], "hello\n");
    assert!(
        sent.starts_with("Produced to partition 0 at offset 0 with timestamp "),
        "{sent}"
    );
    let read = done(&["topic", "consume", "t", "-n", "1", "-f", "%v\\n"], &named, "");
    assert_eq!(read, "hello\n");
    assert!(done(&["cluster", "info"], &named, "").contains("1*  127.0.0.1  "));

    let wrong = [&list[..], &new, &["-X", "pass=other"]].concat();
    let said = rpk(&wrong, &[at], "");
    assert_eq!(said.code, Some(1));
    assert!(said.errors.contains("SASL_AUTHENTICATION_FAILED"), "{}", said.errors);
}

#[test]
fn rpk_trusts_only_brokers_signed_by_the_given_certificate_authority() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let keystore = authority.sign("broker", &["localhost"]).save(&folder, "broker.pem");
    let broker = authority.broker(&folder.join("data"), &keystore).start();
    let (ca, other) = (folder.join("ca.pem"), folder.join("other.pem"));
    std::fs::write(&ca, &authority.certificate).unwrap();
    std::fs::write(&other, &Authority::new("other").certificate).unwrap();
    let brokers = format!("localhost:{}", broker.port);
    let at = ("RPK_BROKERS", brokers.as_str());
    let [ca, other] = [ca, other].map(|path| path.display().to_string());
    done(&["topic", "list", "--tls-enabled", "--tls-truststore", &ca], &[at], "");
    done(&["topic", "list"], &[at, ("RPK_TLS_CA", &ca)], "");
    let said = rpk(&["topic", "list", "-X", &format!("tls.ca={other}")], &[at], "");
    assert_eq!(said.code, Some(1));
    assert!(said.errors.contains("certificate"), "{}", said.errors);
}

#[test]
fn rpk_produces_and_consumes_records_in_the_given_format() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let brokers = format!("127.0.0.1:{}", broker.port);
    let at = [("RPK_BROKERS", brokers.as_str())];
    done(&["topic", "create", "t", "-p", "2"], &at, "");
    let format = "%k\\t%v\\n";
    let words = [
        "topic", "produce", "t", "--format", format, "-p", "1", "-H", "a:b", "-o", "%p:%o ",
    ];
    assert_eq!(done(&words, &at, "k1\tv1\nk2\tv2\nk3\tv3"), "1:0 1:1 1:2 ");
    for (words, read) in [
        (&["-o", "start", "--num", "2"][..], "k1\tv1\nk2\tv2\n"),
        (&["--offset", "-1", "-n1"], "k3\tv3\n"),
        (&["-o", ":end"], "k1\tv1\nk2\tv2\nk3\tv3\n"),
        (&["-o", "1:2", "-p", "1"], "k2\tv2\n"),
        (&["-o", ":end", "-p", "0"], ""),
        (&["-g", "group", "-n", "3"], "k1\tv1\nk2\tv2\nk3\tv3\n"),
    ] {
        let words = [&["topic", "consume", "t", "-f", format], words].concat();
        assert_eq!(done(&words, &at, ""), read, "{words:?}");
    }
    let read = done(&["topic", "consume", "t", "-n", "1", "--pretty-print=false"], &at, "");
    let expected = r#"{"topic":"t","key":"k1","value":"v1","headers":[{"key":"a","value":"b"}],"timestamp":"#;
    assert!(
        read.starts_with(expected) && read.ends_with(",\"partition\":1,\"offset\":0}\n"),
        "{read}"
    );

    done(&["topic", "produce", "t", "-k", "fixed", "-Z", "-p", "0"], &at, "\n");
    let read = done(&["topic", "consume", "t", "-p", "0", "-n", "1"], &at, "");
    assert!(read.contains("\"key\": \"fixed\",\n  \"timestamp\""), "{read}");
    for (words, reason) in [
        (&["topic", "produce", "nobodys"][..], "UNKNOWN_TOPIC_OR_PARTITION"),
        (&["topic", "produce", "t", "-p", "2"], "has 2 partitions"),
        (&["topic", "consume", "nobodys"], "does not exist"),
        (&["topic", "consume", "t", "-f", "%q"], "invalid format"),
        (&["topic", "consume", "t", "--unheard-of"], "unknown flag: --unheard-of"),
        (&["topic", "consume"], "requires at least 1 arg"),
    ] {
        let said = rpk(words, &at, "a\n");
        assert_eq!(said.code, Some(1), "{words:?}");
        assert!(said.errors.contains(reason), "{words:?}: {}", said.errors);
    }
    let said = rpk(&["topic", "create", "t", "u"], &at, "");
    assert_eq!(said.code, Some(1));
    assert!(
        said.output.contains("\nt      TOPIC_ALREADY_EXISTS: "),
        "{}",
        said.output
    );
    assert!(said.output.ends_with("\nu      OK\n"), "{}", said.output);
    assert_eq!(rpk(&["topic", "delete", "-r"], &at, "").code, Some(1));
    assert_eq!(
        done(&["topic", "delete", "-r", "[tu]"], &at, "")
            .matches("  OK\n")
            .count(),
        2
    );
}

#[test]
fn rpk_cluster_health_shows_what_the_admin_api_returns() {
    for (told, status, line) in [
        (
            r#"{"is_healthy":true,"all_nodes":[0,1],"nodes_down":[]}"#,
            0,
            "Healthy:                          true\n",
        ),
        (
            r#"{"is_healthy":false,"all_nodes":[0,1],"nodes_down":[1]}"#,
            1,
            "Nodes down:                       [1]\n",
        ),
        ("[]", 1, ""),
    ] {
        let port = provider::serve(move |asked| match asked.what.as_str() {
            "GET /v1/cluster/health_overview" => ("200 OK", told.to_owned()),
            _ => ("404 Not Found", String::new()),
        });
        let said = rpk(
            &["cluster", "health", "-X", &format!("admin.hosts=127.0.0.1:{port}")],
            &[],
            "",
        );
        assert_eq!(said.code, Some(status), "{told}: {}", said.errors);
        assert!(said.output.contains(line), "{}", said.output);
    }
}

#[test]
fn rpk_manages_users_through_the_admin_api() {
    let port = provider::serve(move |asked| {
        let right = r#"{"username":"a b","password":"new","algorithm":"SCRAM-SHA-512"}"#;
        match asked.what.as_str() {
            "POST /v1/security/users" if asked.form == right => ("200 OK", String::new()),
            "DELETE /v1/security/users/a%20b" => ("200 OK", "{}".to_owned()),
            "GET /v1/security/users" => ("200 OK", r#"["a b","c"]"#.to_owned()),
            _ => ("400 Bad Request", r#"{"message":"not this one"}"#.to_owned()),
        }
    });
    let host = format!("127.0.0.1:{port}");
    let at = [
        ("RPK_ADMIN_HOSTS", host.as_str()),
        ("RPK_USER", "admin"),
        ("RPK_PASS", "old"),
    ];
    let user = |words: &[&str]| rpk(&[&["security", "user"], words].concat(), &at, "");
    for password in ["-p", "--password", "--new-password"] {
        let made = user(&["create", "a b", password, "new", "--mechanism", "scram-sha-512"]);
        assert_eq!(made.output, "Created user \"a b\".\n", "{password}: {}", made.errors);
    }
    assert_eq!(user(&["list"]).output, "USERNAME\na b\nc\n");
    assert_eq!(user(&["delete", "a b"]).output, "Deleted user \"a b\".\n");
    let refused = user(&["update", "c", "-p", "secret"]);
    assert_eq!(refused.code, Some(1));
    assert!(
        refused.errors.contains("status 400: not this one"),
        "{}",
        refused.errors
    );
    assert!(!refused.errors.contains("secret"));
}

#[test]
fn rpk_topic_describe_shows_the_requested_sections() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let brokers = format!("127.0.0.1:{}", broker.port);
    let at = [("RPK_BROKERS", brokers.as_str())];
    done(
        &["topic", "create", "t", "-p", "2", "-c", "cleanup.policy=compact"],
        &at,
        "",
    );
    done(&["topic", "produce", "t", "-p", "1", "-k", "k"], &at, "a\n");
    let summary = "SUMMARY\n=======\nNAME        t\nPARTITIONS  2\nREPLICAS    1\n";
    let default = done(&["topic", "describe", "t"], &at, "");
    assert!(
        default.starts_with(&format!("{summary}\nCONFIGS\n=======\nKEY  ")),
        "{default}"
    );
    let config = default.lines().find(|line| line.starts_with("cleanup.policy "));
    let words: Vec<&str> = config.unwrap().split_whitespace().collect();
    assert_eq!(words, ["cleanup.policy", "compact", "DYNAMIC_TOPIC_CONFIG"]);
    let partitions = done(&["topic", "describe", "t", "-sp"], &at, "");
    let rows = "PARTITION  LEADER  EPOCH  REPLICAS  LOG-START-OFFSET  HIGH-WATERMARK\n\
                0          1       0      [1]       0                 0\n\
                1          1       0      [1]       0                 1\n";
    assert_eq!(partitions, format!("{summary}\nPARTITIONS\n==========\n{rows}"));
    let said = rpk(&["topic", "describe", "u"], &at, "");
    assert_eq!(said.code, Some(1));
    assert!(said.errors.contains("UNKNOWN_TOPIC_OR_PARTITION"), "{}", said.errors);
}

#[test]
fn help_needs_no_cluster_and_starts_no_broker() {
    for (words, expected) in [
        (&["--help"][..], "\nCommands:\n"),
        (&["redpanda", "start", "--help"], "\nCommands:\n"),
        (&["topic", "ls", "-h"], "\nUsage: rpk [OPTIONS] topic list "),
    ] {
        assert!(done(words, &[], "").contains(expected), "{words:?}");
    }
}
