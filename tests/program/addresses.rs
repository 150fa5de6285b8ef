//! Tests which address clients are told to use, in a separate network namespace (made by `ip` and `unshare`).

use crate::support::TestFolder;
use std::process::Command;

/// Starts a broker on every interface, and requests its address through two of its own addresses.
const SCENARIO: &str = r#"
    ip link set lo up
    "$OTTLA" --override "listeners=PLAINTEXT://$LISTENS:9092" --override "log.dirs=$FOLDER/data" "$@" >"$FOLDER/said" &
    broker=$!
    until grep -q listens "$FOLDER/said"; do kill -0 $broker || exit 1; done
    for address in 127.0.0.1 127.0.0.2; do
        "$OTTLA" broker-api-versions --bootstrap-server $address:9092 | grep '(id: '
    done
    kill $broker
    wait $broker
"#;

fn told(listens: &str, more: &[&str]) -> Vec<String> {
    let folder = TestFolder::make();
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "sh", "-c", SCENARIO, "sh"])
        .args(more)
        .env("OTTLA", env!("CARGO_BIN_EXE_ottla"))
        .env("FOLDER", folder.path())
        .env("LISTENS", listens)
        .output()
        .expect("unshare can be run");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let words = text.lines().filter_map(|line| line.split(' ').next());
    words.map(str::to_owned).collect()
}

#[test]
#[ignore = "needs network namespaces: scripts/test -k namespaces"]
fn without_advertised_listeners_clients_get_the_address_they_connected_to() {
    for listens in ["", "0.0.0.0"] {
        assert_eq!(told(listens, &[]), ["127.0.0.1:9092", "127.0.0.2:9092"], "{listens}");
    }
}

#[test]
#[ignore = "needs network namespaces: scripts/test -k namespaces"]
fn the_advertised_address_is_the_same_for_all_clients() {
    let advertised = ["--override", "advertised.listeners=PLAINTEXT://127.0.0.3:9092"];
    assert_eq!(told("", &advertised), ["127.0.0.3:9092"; 2]);
}
