"""Runs the Dockerfile and compose.yaml as they are, with podman as the engine."""

import contextlib
import os
import re
import socket
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer

from harness import ROOT, Process, run, wait_until
from support import image_build
from support.containers import DOCKERFILE, PODMAN_NEEDS, Podman
from support.licenses import assert_has_licenses

CLIENT = {"bootstrap.servers": "localhost:9092"}
# The tool that each target's original image has, and the line that it logs when it is ready.
TARGETS = {
    "apache": ("kafka-topics.sh", "Kafka Server started"),
    "confluent": ("kafka-topics", "Kafka Server started"),
    "bitnami": ("kafka-topics.sh", "Kafka Server started"),
    "redpanda": ("kafka-topics", "Successfully started Redpanda!"),
}


def test_image_has_the_features_of_the_packages_and_the_compiler_of_the_tests():
    def values(pattern, *files):
        return {value for file in files for value in re.findall(pattern, (ROOT / file).read_text()) or [None]}

    assert len(values(r"\bfeatures=([\w,-]+)", "Dockerfile", "scripts/release", "scripts/release-macos")) == 1
    workflows = ".github/workflows/test.yml", ".github/workflows/release.yml"
    assert values(r"rustup default (\S+)", *workflows) == set(re.findall(r"rust:(\d+\.\d+\.\d+)-", DOCKERFILE))


@pytest.mark.slow
@pytest.mark.isolated
@pytest.mark.needs(*PODMAN_NEEDS)
def test_keys_in_the_clone_stay_out_of_the_build(tmp_path):
    private = ["ca.key", "tls.key", "secure.yaml", ".env", ".git/config", "ottla-data/records", "packages/helm/ca.key"]
    for name in "src/main.rs", *private:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / ".dockerignore").write_text((ROOT / ".dockerignore").read_text())
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    with Podman() as podman:
        podman.run("build --tag context", tmp_path)
        root = podman.run("image mount context").stdout.strip()
        assert run("find -type f", cwd=root).stdout.split() == ["./src/main.rs"]


@pytest.fixture
def built_images():
    """An archive with all targets. The build downloads, so only the pytest outside of the namespaces runs it."""
    archive = image_build.HOME / "images.tar"
    if "OUTER_UID" not in os.environ:
        image_build.provide_base()
        for target in TARGETS:
            image_build.podman(f"build --layers --network host --target {target} --tag {target}", ROOT)
        archive.unlink(missing_ok=True)
        image_build.podman("save --multi-image-archive --output", archive, list(TARGETS))
    return archive


@pytest.mark.slow
@pytest.mark.isolated
@pytest.mark.needs(*PODMAN_NEEDS)
@pytest.mark.timeout(3 * 3600)
def test_dockerfile_builds_images_that_serve_clients(built_images, tmp_path):
    with Podman() as podman:
        podman.run("load --input", built_images)
        for target, (tool, ready) in TARGETS.items():
            podman.run("run --detach --name broker --publish 127.0.0.1:9092:9092", target)
            wait_until(lambda: ready in podman.run("logs broker", stderr=subprocess.STDOUT).stdout, ready)
            podman.run("exec broker", tool, "--bootstrap-server localhost:9092 --create --topic orders")
            write_in_transaction("first")
            assert read_in_group() == "first"
            podman.run("stop --time 60 broker")
            assert podman.run("inspect --format {{.State.ExitCode}} broker").stdout.strip() == "0"
            podman.run("rm broker")

        podman.run("create --name files apache")
        podman.run("cp files:/usr/share/doc/ottla", tmp_path)
        run("gunzip --recursive", tmp_path / "ottla")
        assert_has_licenses(tmp_path / "ottla")


@pytest.mark.slow
@pytest.mark.isolated
@pytest.mark.needs(*PODMAN_NEEDS, "deb:aardvark-dns", "bash-static", "busybox", "docker-compose")
def test_compose_file_serves_all_kinds_of_clients_on_this_machine_only():
    with Podman() as podman:
        podman.build_with_program({"apache": ["docker.io/library/ottla"]})
        command = ["docker-compose", "--project-name=ottla", f"--file={ROOT}/compose.yaml"]
        env = {"DOCKER_HOST": podman.url}

        def up():
            with Process("compose", env=env).spawn(command, "up --wait") as compose:
                # Podman leaves it to systemd to repeat the health check.
                check = "healthcheck run ottla-kafka-1"
                wait_until(lambda: podman.run(check, check=False) and not compose.is_running(), "compose has ended")
                assert compose.finish() == 0

        up()
        # This is another container, like a further service of the file.
        tool = "run --rm --no-TTY kafka kafka-configs.sh --bootstrap-server kafka:19092"
        run(command, tool, "--alter --group workers --add-config share.auto.offset.reset=earliest", env=env)
        write_in_transaction("first")
        assert read_in_share_group() == "first"

        run("ip address add 192.0.2.1/32 dev lo")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("192.0.2.1", 9092))

        run(command, "down", env=env)
        up()
        assert read_in_group() == "first"
        write_in_transaction("second")
        assert read_in_share_group() == "second"


def write_in_transaction(value):
    producer = Producer(CLIENT | {"transactional.id": "shop"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", value)
    producer.commit_transaction(60)


def read_in_group():
    with contextlib.closing(Consumer(CLIENT | {"group.id": "readers", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"])
        return wait_until(lambda: consumer.poll(1), "the group gets a record").value().decode()


def read_in_share_group():
    with contextlib.closing(ShareConsumer(CLIENT | {"group.id": "workers"})) as consumer:
        consumer.subscribe(["orders"])
        [record] = wait_until(lambda: consumer.poll(1), "the share group gets a record")
        consumer.commit_sync(60)
        return record.value().decode()
