//! Runs the targets of `fuzz/` without a nightly compiler: on the stored corpus, and on a fixed number of inputs that a
//! seeded mutator derives from it. A failure prints the input; add it to the corpus. `OTTLA_FUZZ_ROUNDS` multiplies the
//! number of inputs.

#[allow(dead_code, reason = "each test uses its part of what they share")]
mod support;
#[path = "../fuzz/targets/mod.rs"]
mod targets;

use crate::support::random::Random;
use std::path::Path;
use std::{fs, panic};

/// Memory limit of the test process. No target should come close to it.
const MAX_MEMORY: u64 = 4 << 30;
/// Maximum input size. Longer inputs have not found anything that shorter ones miss.
const MAX_LENGTH: usize = 64 << 10;

fn run(name: &str, target: fn(&[u8]), more: Vec<Vec<u8>>, inputs: usize) {
    limit_memory();
    let mut seeds = corpus(name);
    assert!(!seeds.is_empty(), "{name} has a corpus");
    seeds.extend(more);
    seeds.push(Vec::new());
    seeds.iter().for_each(|seed| attempt(name, target, seed));
    let rounds = std::env::var("OTTLA_FUZZ_ROUNDS")
        .ok()
        .and_then(|rounds| rounds.parse().ok());
    let mut random = Random::seeded(inputs as u64);
    let default = support::scale(inputs / 10, inputs);
    for _ in 0..rounds.map_or(default, |rounds: usize| inputs * rounds) {
        let mut input = seeds[random.below(seeds.len())].clone();
        if random.below(8) == 0 {
            let other = &seeds[random.below(seeds.len())];
            input.truncate(random.below(input.len()));
            input.extend_from_slice(&other[random.below(other.len())..]);
        }
        random.mutate(&mut input);
        input.truncate(MAX_LENGTH);
        attempt(name, target, &input);
    }
}

fn attempt(name: &str, target: fn(&[u8]), input: &[u8]) {
    if panic::catch_unwind(|| target(input)).is_err() {
        let hex: String = input.iter().map(|byte| format!("{byte:02x}")).collect();
        panic!("{name} fails with {hex}");
    }
}

/// Limits the address space, so that a huge allocation requested by a few input bytes fails the test.
fn limit_memory() {
    use rustix::process::{Resource, Rlimit};
    let mut limit: Rlimit = rustix::process::getrlimit(Resource::As);
    limit.current = Some(MAX_MEMORY);
    rustix::process::setrlimit(Resource::As, limit).expect("a limit can be lowered");
}

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(name);
    let mut paths: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}

#[test]
fn every_declared_message_is_fuzzed() {
    let schema = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/messages/definitions");
    let declared: usize = [schema.clone(), schema.join("api")]
        .iter()
        .flat_map(|folder| fs::read_dir(folder).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|kind| kind == "txt"))
        .map(|path| fs::read_to_string(path).unwrap())
        .map(|text| text.lines().filter(|line| line.starts_with("message ")).count())
        .sum();
    assert_eq!(
        targets::messages::MESSAGES.len(),
        declared,
        "fuzz/targets/messages.rs lists them"
    );
}

#[test]
fn fuzzed_protocol_messages_cause_no_panic() {
    let mut seeds = Vec::new();
    for (index, row) in targets::messages::MESSAGES.iter().enumerate() {
        for version in row.versions.clone() {
            let [high, low] = (index as u16).to_be_bytes();
            let chosen = [high, low, (version - row.versions.start()) as u8];
            seeds.push([&chosen[..], &(row.sample)(version)].concat());
        }
    }
    run("messages", targets::messages::fuzz, seeds, 1_000_000);
}

#[test]
fn fuzzed_record_batches_cause_no_panic() {
    run("batches", targets::records::view, Vec::new(), 300_000);
}

#[test]
fn fuzzed_batches_with_a_valid_checksum_cause_no_panic() {
    run("validated_batch", targets::records::validated, Vec::new(), 200_000);
}

#[test]
fn fuzzed_compressed_data_causes_no_panic() {
    run("codecs", targets::records::unpacked, Vec::new(), 60_000);
}

#[test]
fn fuzzed_keystores_cause_no_panic() {
    run("stores", targets::stores::stores, Vec::new(), 20_000);
}

#[test]
fn fuzzed_sasl_logins_cause_no_panic() {
    run("logins", targets::logins::logins, targets::logins::seeds(), 200_000);
}

#[test]
fn fuzzed_security_settings_cause_no_panic() {
    run("texts", targets::logins::texts, Vec::new(), 20_000);
}

#[test]
fn fuzzed_checkpoint_and_metadata_files_cause_no_panic() {
    run("small_files", targets::files::small_files, Vec::new(), 30_000);
}

#[test]
fn fuzzed_producer_snapshots_cause_no_panic() {
    run("producer_snapshot", targets::files::producers, Vec::new(), 300_000);
}

#[test]
fn fuzzed_metadata_logs_cause_no_panic() {
    run("metadata_log", targets::files::metadata, Vec::new(), 200_000);
}

#[test]
fn fuzzed_responses_to_a_metadata_observer_cause_no_panic() {
    run("follower", targets::follower::follow, Vec::new(), 50_000);
}

#[test]
fn fuzzed_server_properties_cause_no_panic() {
    run(
        "server_properties",
        targets::files::server_properties,
        Vec::new(),
        3_000,
    );
}

#[test]
fn fuzzed_partition_files_cause_no_panic() {
    run(
        "partition",
        targets::files::partition,
        targets::files::partition_seeds(),
        4_000,
    );
}

#[test]
fn fuzzed_schemas_and_their_records_cause_no_panic() {
    let with_more =
        |schema: &Vec<u8>| [&schema[..], &[0, 2, 2, 8, 1, 0, 0, 0]].map(|more| [schema, &[0][..], more].concat());
    run(
        "schemas",
        targets::schemas::fuzz,
        corpus("schemas").iter().flat_map(with_more).collect(),
        3_000,
    );
}
