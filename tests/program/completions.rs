//! Tests the shell completions.

use std::process::Command;

fn offered(line: &str) -> String {
    let program = env!("CARGO_BIN_EXE_ottla");
    let script = format!(
        "PATH=$(dirname {program}):$PATH; eval \"$(ottla completions bash)\"; \
         COMP_WORDS=({line} ''); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 2)); _ottla; echo \"${{COMPREPLY[@]}}\""
    );
    let output = Command::new("bash")
        .args(["-c", &script])
        .output()
        .expect("there is a bash");
    assert!(output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn the_shell_completes_commands_and_their_options() {
    assert_eq!(offered("ottla top"), "topics");
    assert_eq!(
        offered("ottla topics --partition"),
        "--partition-size-limit-per-response --partitions"
    );
    assert_eq!(offered("ottla --over"), "--override");
}

#[test]
fn the_shell_offers_only_what_fits_the_position() {
    for (line, expected) in [
        ("ottla help sear", "search"),
        ("ottla search --fie", "--field"),
        ("ottla storage form", "format"),
        ("ottla storage format --stand", "--standalone"),
        (
            "ottla cons",
            "console-consumer console-producer console-share-consumer consume consumer-groups consumer-perf-test",
        ),
        ("ottla topics de", "describe delete"),
        ("ottla topics create de", ""),
        ("ottla topics create t --if-n", "--if-not-exists"),
        ("ottla features describe --bootstrap-s", "--bootstrap-server"),
        ("ottla mirror prom", "promote"),
        ("ottla transactions forceTerminateTransaction --tr", "--transactionalId"),
        ("ottla share-groups --from", "--from-file"),
        ("ottla topics --bootstrap", "--bootstrap-server"),
        ("ottla topics --topic Cargo.t", ""),
        ("ottla topics --command-config Cargo.t", "Cargo.toml"),
    ] {
        assert_eq!(offered(line), expected, "{line}");
    }
}
