//! Runs the scripts and compares all responses with those of Apache Kafka, which are stored in `expected/` (`RECORD=1`
//! records them again). `exchanges/` runs against the broker at `BOOTSTRAP_SERVERS`, `controller/` against the
//! controller-only node at `CONTROLLER_SERVERS`, and `access/` against the broker with users at `SASL_SERVERS`.
//! `kafka-4.4/` has what that release added, and runs against the broker at `KAFKA_4_4_SERVERS`. Without these
//! variables, the test starts the nodes itself.

use protocol_tests::declarations::Declarations;
use protocol_tests::script;
use protocol_tests::script::Saved;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs};

#[test]
fn a_broker_answers_recorded_requests_like_apache_kafka() {
    judge("exchanges", Server::broker);
}

#[test]
fn a_controller_answers_recorded_requests_like_apache_kafka() {
    judge("controller", Server::controller);
}

#[test]
fn authorization_matches_apache_kafka() {
    judge("access", Server::with_users);
}

#[test]
fn the_additions_of_kafka_4_4_match_that_release() {
    judge("kafka-4.4", Server::of_release_4_4);
}

fn judge(folder: &str, reach: fn() -> Server) {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let server = reach();
    let declarations = Declarations::load();
    let (mut exchanges, mut wrong, mut saved) = (0, Vec::new(), Saved::new());
    for path in scripts(&home.join(folder)) {
        let name = path.file_name().unwrap().to_str().unwrap().to_string();
        if env::var("SCRIPT").is_ok_and(|only| name != format!("{only}.txt")) {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let (said, count) = script::run(&declarations, &server.address, &text, &mut saved);
        exchanges += count;
        let expected = home.join("expected").join(folder).join(&name);
        if env::var_os("RECORD").is_some() {
            fs::write(&expected, &said).unwrap();
        } else {
            wrong.extend(differences(
                &name,
                &fs::read_to_string(&expected).unwrap_or_default(),
                &said,
            ));
        }
    }
    println!("{exchanges} exchanges, {} of them wrong", wrong.len());
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn scripts(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "txt"))
        .collect();
    paths.sort();
    paths
}

/// Lists the exchanges with unexpected responses and the lines that differ.
fn differences(name: &str, expected: &str, said: &str) -> Vec<String> {
    let (expected, said): (Vec<&str>, Vec<&str>) = (expected.split("\n\n").collect(), said.split("\n\n").collect());
    let mut found = Vec::new();
    if expected.len() != said.len() {
        found.push(format!("{name}: {} exchanges, expected {}", said.len(), expected.len()));
    }
    for (index, (expected, said)) in expected.iter().zip(&said).enumerate() {
        if expected == said {
            continue;
        }
        let mut text = format!(
            "{name}, exchange {}: {}",
            index + 1,
            said.lines().next().unwrap_or_default()
        );
        let (expected, said) = (pretty(expected), pretty(said));
        let (old, new): (Vec<&str>, Vec<&str>) = (expected.lines().collect(), said.lines().collect());
        let same = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
        let (old_rest, new_rest) = (&old[same..], &new[same..]);
        let tail = old_rest
            .iter()
            .rev()
            .zip(new_rest.iter().rev())
            .take_while(|(old, new)| old == new)
            .count();
        for line in old_rest[..old_rest.len() - tail].iter().take(12) {
            text += &format!("\n  - {line}");
        }
        for line in new_rest[..new_rest.len() - tail].iter().take(12) {
            text += &format!("\n  + {line}");
        }
        found.push(text);
    }
    found
}

fn pretty(exchange: &str) -> String {
    let answer = exchange.split_once('\n').map_or("", |(_, answer)| answer);
    let value: Option<serde_json::Value> = serde_json::from_str(answer).ok();
    value.map_or(answer.into(), |value| format!("{value:#}"))
}

struct Server {
    address: String,
    child: Option<(Child, PathBuf)>,
}

impl Server {
    fn broker() -> Server {
        if let Ok(address) = env::var("BOOTSTRAP_SERVERS") {
            return Server { address, child: None };
        }
        let folder = temporary("broker");
        let options = [
            "listeners=PLAINTEXT://127.0.0.1:0".to_string(),
            format!("log.dirs={}", folder.display()),
            "group.initial.rebalance.delay.ms=0".to_string(),
            "offsets.topic.num.partitions=2".to_string(),
        ];
        Server::start(folder, &options)
    }

    /// A broker with ACLs, where the users in the scripts log in by PLAIN. `admin` is a super user.
    fn with_users() -> Server {
        if let Ok(address) = env::var("SASL_SERVERS") {
            return Server { address, child: None };
        }
        let folder = temporary("users");
        let home = Path::new(env!("CARGO_MANIFEST_DIR"));
        let text = fs::read_to_string(home.join("access/server.properties")).unwrap();
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let mut options: Vec<String> = lines.map(str::to_owned).collect();
        options.push("listeners=SASL_PLAINTEXT://127.0.0.1:0".to_string());
        options.push(format!("log.dirs={}", folder.display()));
        Server::start(folder, &options)
    }

    fn controller() -> Server {
        if let Ok(address) = env::var("CONTROLLER_SERVERS") {
            return Server { address, child: None };
        }
        let folder = temporary("controller");
        let options = [
            "process.roles=controller".to_string(),
            "node.id=100".to_string(),
            "controller.listener.names=CONTROLLER".to_string(),
            "listeners=CONTROLLER://127.0.0.1:0".to_string(),
            // Required, but unused, because no other node connects.
            "controller.quorum.bootstrap.servers=127.0.0.1:1".to_string(),
            format!("log.dirs={}", folder.join("data").display()),
            // Longer than all scripts before the last one, which tests expired sessions.
            "broker.session.timeout.ms=12000".to_string(),
            "auto.leader.rebalance.enable=false".to_string(),
        ];
        format(&folder, &options, "4.3");
        Server::start(folder, &options)
    }

    /// A broker with ACLs at the first metadata version of Kafka 4.4. The scripts upgrade it.
    fn of_release_4_4() -> Server {
        if let Ok(address) = env::var("KAFKA_4_4_SERVERS") {
            return Server { address, child: None };
        }
        let folder = temporary("release");
        let home = Path::new(env!("CARGO_MANIFEST_DIR"));
        let text = fs::read_to_string(home.join("kafka-4.4/server.properties")).unwrap();
        let own = [
            "process.roles=broker,controller",
            "node.id=1",
            "controller.listener.names=CONTROLLER",
            "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
            "controller.quorum.bootstrap.servers=127.0.0.1:1",
        ];
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let mut options: Vec<String> = lines.chain(own).map(str::to_owned).collect();
        options.push(format!("log.dirs={}", folder.join("data").display()));
        format(&folder, &options, "4.4-IV0");
        Server::start(folder, &options)
    }

    /// Uses a port chosen by the system. A port that was picked earlier might be taken by now.
    fn start(folder: PathBuf, options: &[String]) -> Server {
        let mut child = Command::new(binary())
            // The records in the scripts are years old, so the first retention check would delete them.
            .args(["--override", "log.initial.task.delay.ms=3600000"])
            .args(options.iter().flat_map(|option| ["--override", option]))
            .stdout(Stdio::piped())
            .spawn()
            .expect("the broker starts: build it first");
        let lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
        let told = lines.map_while(Result::ok).find_map(|line| {
            let (_, after) = line.split_once(" listens on ")?;
            Some(after.split(',').next()?.trim().to_string())
        });
        Server {
            address: told.expect("the server listens"),
            child: Some((child, folder)),
        }
    }
}

/// Formats the log dirs of a node that is the only voter.
fn format(folder: &Path, options: &[String], release: &str) {
    fs::create_dir_all(folder).unwrap();
    let file = folder.join("server.properties");
    fs::write(&file, options.join("\n")).unwrap();
    let formatted = Command::new(binary())
        .args(["storage", "format", "--standalone", "-t", "xtzWWN4bTjitpL3kfd9s5g"])
        .args(["--release-version", release, "-c"])
        .arg(&file)
        .output()
        .unwrap();
    assert!(formatted.status.success(), "{formatted:?}");
}

fn temporary(what: &str) -> PathBuf {
    env::temp_dir().join(format!("ottla-protocol-tests-{}-{what}", std::process::id()))
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((child, folder)) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
            let _ = fs::remove_dir_all(folder);
        }
    }
}

fn binary() -> PathBuf {
    if let Some(path) = env::var_os("OTTLA") {
        return path.into();
    }
    // The binary is in the parent folder of this test's executable.
    let own = env::current_exe().unwrap();
    own.ancestors().nth(2).unwrap().join("ottla")
}
