"""Rust tests that need surroundings which `cargo test` cannot give them, and other builds of the workspace."""

import re
import shutil
import tomllib

import pytest

from harness import ROOT, Kafka, Node, ottla, run
from harness.paths import TARGET
from harness.settings import read_properties
from support.cargo import build_with_all_features, cargo, cargo_test


def test_recorded_exchanges_pass_with_portable_io():
    cargo_test("--test exchanges", OTTLA=ottla(), OTTLA_PORTABLE_IO=1)


@pytest.mark.needs("ip", "user-namespaces")
def test_addresses_in_network_namespaces():
    network = 'ip link set lo up; ip address add 192.0.2.2/24 dev lo; exec "$@"'
    wrapper = f"unshare --map-root-user --net sh -ec '{network}' sh"
    cargo_test("--offline --test program -- --ignored addresses:: monitoring::", wrapper)


@pytest.mark.needs("user-namespaces")
def test_shortages_in_user_namespaces():
    cargo_test("--test attack -- --ignored shortages::")


@pytest.mark.slow
@pytest.mark.needs("ext4-or-xfs")
def test_the_log_on_a_real_file_system():
    (TARGET / "tmp").mkdir(parents=True, exist_ok=True)
    cargo_test("--lib log:: -- --include-ignored", TMPDIR=TARGET / "tmp")


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_an_observer_follows_kafkas_controllers():
    cargo_test("--test program observer:: -- --ignored --test-threads 1")


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_kafka_still_gives_the_recorded_responses():
    with Node(kind="kafka") as node:
        cargo_test("--test exchanges", OTTLA=ottla(), BOOTSTRAP_SERVERS=node.address)


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_kafka_4_4_still_gives_the_recorded_responses():
    node = Node(read_properties(ROOT / "protocol-tests/kafka-4.4/server.properties"), "kafka")
    node.kafka = Kafka("4.4.0")
    node.format("--release-version 4.4-IV0")
    with node:
        cargo_test("--test exchanges kafka_4_4", KAFKA_4_4_SERVERS=node.address)


@pytest.mark.slow
def test_a_build_without_s3_refuses_it():
    cargo_test("-p ottla-tier --lib settings::", features="")


@pytest.mark.slow
@pytest.mark.needs("kcat")
def test_a_build_with_all_features_serves_clients():
    node = Node()
    node.binary = build_with_all_features()
    with node:
        node.produce("orders", ["first"])
        assert node.consume("orders") == ["first"]


@pytest.mark.slow
@pytest.mark.needs("cargo-clippy", "deb:libkrb5-dev", "deb:libclang-dev")
@pytest.mark.parametrize("features", ["--no-default-features", "--all-features"])
def test_clippy_accepts_other_features(features):
    cargo(f"clippy -p ottla {features} -- -D warnings", CARGO_TARGET_DIR=TARGET / "lints")


@pytest.mark.slow
@pytest.mark.needs("cargo-clippy")
@pytest.mark.parametrize("cfg", ["simulation", "schedules"])
def test_clippy_accepts_the_simulated_builds(cfg):
    command = f"clippy -p ottla --no-default-features --test {cfg} -- -D warnings"
    cargo(command, CARGO_TARGET_DIR=TARGET / cfg, RUSTFLAGS=f"--cfg={cfg}")


@pytest.mark.slow
@pytest.mark.needs("rustup")
def test_the_oldest_supported_rust_builds_the_workspace():
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["rust-version"] + ".0"
    target = TARGET / f"rust-{version}"
    env = dict(RUSTUP_HOME=target / "rustup", CARGO_TARGET_DIR=target, CARGO_INCREMENTAL=0)
    run("rustup toolchain install --profile minimal --no-self-update", version, env=env)
    cargo("build --workspace --locked --features ottla/s3", f"rustup run {version}", **env)


@pytest.mark.slow
def test_rustdoc_has_no_warnings():
    cargo("doc --workspace --no-deps", CARGO_TARGET_DIR=TARGET / "lints", RUSTDOCFLAGS="-D warnings")


@pytest.mark.slow
def test_the_library_exports_every_type_in_its_signatures():
    cargo("doc --workspace --no-deps", CARGO_TARGET_DIR=TARGET / "lints")
    pages = "".join(page.read_text() for page in (TARGET / "lints/doc/ottla").glob("*.html"))
    signatures = "".join(re.findall(r'(?s)class="(?:code-header|rust item-decl)">(.*?)</(?:h\d|pre)>', pages))
    assert 'href="struct.Fault.html"' in signatures
    # rustdoc links a type that is not exported to the internal crate that defines it.
    assert set(re.findall(r'href="\.\./(ottla_[^"]*)"', signatures)) == set()


@pytest.mark.slow
def test_the_examples_compile_in_a_crate_that_depends_only_on_ottla(tmp_path):
    guide = (ROOT / "docs/testing/test-libraries.md").read_text()
    examples = re.findall(r"(?s)```rust\n(.*?)```", guide) + [(ROOT / "examples/embedded.rs").read_text()]
    for source in [ROOT / "src/lib.rs", *ROOT.glob("crates/embedded/src/**/*.rs")]:
        comments = "".join(re.findall(r"(?m)^ *//[/!] ?(.*\n)", source.read_text()))
        for example in re.findall(r"(?s)```\n(.*?)```", comments):
            # A reader does not see the lines that begin with "#".
            visible = re.sub(r"(?m)^# .*", "", example)
            examples.append(f"fn example() -> Result<(), ottla::Error> {{ {visible} Ok(()) }}")
    assert len(examples) >= 8
    (tmp_path / "tests").mkdir()
    for number, example in enumerate(examples):
        (tmp_path / f"tests/example{number}.rs").write_text(example)
    manifest = f'[package]\nname = "user"\nedition = "2024"\n[dev-dependencies]\nottla.path = "{ROOT}"\n'
    (tmp_path / "Cargo.toml").write_text(manifest)
    shutil.copy(ROOT / "Cargo.lock", tmp_path)
    cargo(f"check --tests --offline --manifest-path {tmp_path}/Cargo.toml", CARGO_TARGET_DIR=TARGET / "lints")


@pytest.mark.slow
def test_all_crates_can_be_packaged():
    cargo("package --workspace --allow-dirty", CARGO_TARGET_DIR=TARGET / "packaging")


@pytest.mark.background
@pytest.mark.needs("cargo-deny")
def test_cargo_deny_accepts_the_dependencies():
    # Advisories need a database from the internet. The nightly workflow checks them.
    cargo("deny --workspace --all-features --log-level error check bans licenses sources")


@pytest.mark.slow
@pytest.mark.needs("go")
def test_the_workflows_are_valid():
    run(ROOT / "scripts/check-workflows")
