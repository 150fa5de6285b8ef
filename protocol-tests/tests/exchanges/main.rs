//! Runs the scripts and compares all responses with those of Apache Kafka, which are stored in `expected/` (`RECORD=1`
//! records them again). `exchanges/` runs against the broker at `BOOTSTRAP_SERVERS`, `controller/` against the
//! controller-only node at `CONTROLLER_SERVERS`, and `access/` against the broker with users at `SASL_SERVERS`.
//! `kafka-4.4/` has what that release added, and runs against the broker at `KAFKA_4_4_SERVERS`, and
//! `telemetry/` against the one at `TELEMETRY_SERVERS`. Without these variables, the test starts the nodes itself. Each
//! response must also pass the independent codec.
//!
//! An exchange that a script marks as `fixed` is a named exception: the recorded release has a bug there. Its expected
//! response is Ottla's, and it is not compared when the scripts run against Kafka.

mod independent_codec;
mod server;

use protocol_tests::declarations::Declarations;
use protocol_tests::script;
use protocol_tests::script::{FIXED_BY, Saved};
use server::Server;
use std::path::{Path, PathBuf};
use std::{env, fs};

#[test]
fn a_broker_answers_recorded_requests_like_apache_kafka() {
    run_scripts("exchanges", "BOOTSTRAP_SERVERS", Server::broker);
}

#[test]
fn a_controller_answers_recorded_requests_like_apache_kafka() {
    run_scripts("controller", "CONTROLLER_SERVERS", Server::controller);
}

#[test]
fn authorization_matches_apache_kafka() {
    run_scripts("access", "SASL_SERVERS", Server::with_users);
}

#[test]
fn the_additions_of_kafka_4_4_match_that_release() {
    run_scripts("kafka-4.4", "KAFKA_4_4_SERVERS", Server::of_release_4_4);
}

#[test]
fn client_telemetry_matches_apache_kafka() {
    run_scripts("telemetry", "TELEMETRY_SERVERS", Server::with_telemetry);
}

fn run_scripts(folder: &str, variable: &str, start: fn() -> Server) {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let server = env::var(variable).map_or_else(|_| start(), Server::external);
    let is_kafka = env::var_os(variable).is_some();
    let declarations = Declarations::load();
    let mut exchanges = 0;
    let mut wrong = Vec::new();
    let mut saved = Saved::new();
    for path in scripts(&home.join(folder)) {
        let name = path.file_name().unwrap().to_str().unwrap().to_string();
        if env::var("SCRIPT").is_ok_and(|only| name != format!("{only}.txt")) {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let mut cross_check = |key, version, body: &[u8]| {
            if let Err(error) = independent_codec::check_response(key, version, body) {
                wrong.push(format!("{name}: {error}"));
            }
        };
        let (said, count) = script::run(&declarations, &server.address, &text, &mut saved, &mut cross_check);
        exchanges += count;
        let expected_path = home.join("expected").join(folder).join(&name);
        let expected = fs::read_to_string(&expected_path).unwrap_or_default();
        match (env::var_os("RECORD").is_some(), is_kafka) {
            (true, true) => fs::write(&expected_path, &said).unwrap(),
            (true, false) => fs::write(&expected_path, with_fixed_exchanges(&expected, &said)).unwrap(),
            (false, true) => wrong.extend(differences(&name, &with_fixed_exchanges(&expected, &said), &said)),
            (false, false) => wrong.extend(differences(&name, &expected, &said)),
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

/// Returns the expected transcript, with the exchanges that are marked as `fixed` taken from the actual one.
fn with_fixed_exchanges(expected: &str, actual: &str) -> String {
    let mut exchanges: Vec<&str> = expected.split("\n\n").collect();
    for (exchange, actual) in exchanges.iter_mut().zip(actual.split("\n\n")) {
        if actual.lines().next().is_some_and(|title| title.contains(FIXED_BY)) {
            *exchange = actual;
        }
    }
    exchanges.join("\n\n")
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
        let expected = pretty(expected);
        let said = pretty(said);
        let (old, new): (Vec<&str>, Vec<&str>) = (expected.lines().collect(), said.lines().collect());
        let same = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
        let old_rest = &old[same..];
        let new_rest = &new[same..];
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
