"""The changes for containers in the guide "Switch your tests" work, on the files in before_switch/.

Those for Spring and Kafka Streams are in test_packages.py, those for Testcontainers in test_testcontainers.py, and
those for @ServiceConnection, Quarkus and Micronaut in test_frameworks.py.
"""

import contextlib
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
import requests
import yaml
from confluent_kafka import Consumer, Producer

from harness import run, wait_until
from support import switching
from support.containers import PODMAN_NEEDS, Podman

BEFORE = Path(__file__).with_name("before_switch")
CLIENT = {"bootstrap.servers": "localhost:9092"}

pytestmark = [pytest.mark.slow, pytest.mark.isolated, pytest.mark.needs(*PODMAN_NEEDS, "bash-static", "busybox")]

needs_compose = pytest.mark.needs("deb:aardvark-dns", "docker-compose")


@needs_compose
def test_compose_files_serve_clients_after_the_change(tmp_path):
    file = tmp_path / "compose.yaml"
    compose = ["docker-compose", "--project-name=shop", f"--file={file}"]
    with Podman() as podman:
        podman.build_with_program({"apache": [switching.FULL_IMAGE]})
        for before in sorted(BEFORE.glob("*.yaml")):
            print(before.name)
            file.write_text(re.sub("image: (.*):.*", like_apache, before.read_text()))
            switching.change(file)
            run(compose, "up --detach", env={"DOCKER_HOST": podman.url})
            assert_serves(podman, "shop-kafka-1")
            run(compose, "down --volumes", env={"DOCKER_HOST": podman.url})


def like_apache(image):
    """Returns the line that the guide's diff replaces, and the one that its table adds for this image."""
    additions = {"apache/kafka": ""} | dict(re.findall(r"(?m)^\| `(\S+/\S+)` \| `(.*)` \|$", switching.GUIDE))
    return f"image: apache/kafka:4.3.1\n    {additions[image[1]]}"


def test_service_of_a_workflow_serves_clients_after_the_change(tmp_path):
    file = Path(shutil.copy(BEFORE / "workflow.yml", tmp_path))
    switching.change(file)
    service = yaml.safe_load(file.read_text())["jobs"]["test"]["services"]["kafka"]
    with Podman() as podman:
        podman.build_with_program({"apache": [switching.FULL_IMAGE]})
        options = [*shlex.split(service["options"]), *(f"--publish={port}" for port in service["ports"])]
        podman.run("run --detach --name kafka", options, service["image"])
        assert_serves(podman, "kafka")


@needs_compose
def test_built_in_registry_answers_at_the_addresses_of_the_removed_container(tmp_path):
    file = Path(shutil.copy(BEFORE / "registry/compose.yaml", tmp_path))
    switching.follow("compose-registry", tmp_path)
    with services(file) as podman:
        assert_serves(podman, "shop-kafka-1")
        url = "http://localhost:8081/subjects/orders-value/versions"
        requests.post(url, json={"schema": '"string"'}, timeout=60).raise_for_status()
        assert shell(podman, "shop", "curl -fsS http://schema-registry:8081/subjects") == '["orders-value"]'


@needs_compose
def test_separate_registry_can_keep_its_topic_in_the_broker(tmp_path):
    """Confluent's image would have to be pulled, so the tools in another container use its topic instead."""
    file = tmp_path / "compose.yaml"
    before = (BEFORE / "registry/compose.yaml").read_text()
    before = re.sub("image: .*/cp-schema-registry.*", "image: shop\n    command: sleep infinity", before)
    file.write_text(re.sub("image: (.*):.*", like_apache, before))
    switching.change(file)
    topic = "--bootstrap-server $SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS --topic _schemas"
    script = f"""kafka-topics {topic} --create --partitions 1 --config cleanup.policy=compact
        printf 'subject\\tschema\\n' | kafka-console-producer {topic} --reader-property parse.key=true
        kafka-console-consumer {topic} --from-beginning --max-messages 1"""
    with services(file) as podman:
        assert_serves(podman, "shop-kafka-1")
        assert shell(podman, "schema-registry", script).endswith("\nschema\n")


@needs_compose
def test_brokers_from_zookeeper_are_separate_clusters_if_only_the_image_changes(tmp_path):
    file = tmp_path / "compose.yaml"
    before = yaml.safe_load(switching.sides(switching.DIFFS["zookeeper/compose.yaml"])[0])
    del before["services"]["zookeeper"]
    for service in before["services"].values():
        service |= {"image": switching.IMAGE, "command": "/etc/confluent/docker/run", "depends_on": []}
    file.write_text(yaml.safe_dump(before))
    with services(file) as podman:
        assert [broker_ids(port) for port in (9092, 9093, 9094)] == [{0}, {1}, {2}]
        assert "zookeeper.connect is ignored" in podman.run("logs shop-kafka1-1", stderr=subprocess.STDOUT).stdout


@needs_compose
@pytest.mark.parametrize("has_acls", [False, True])
def test_brokers_from_zookeeper_form_one_cluster_after_the_change(tmp_path, has_acls):
    file = tmp_path / "compose.yaml"
    file.write_text(switching.sides(switching.DIFFS["zookeeper/compose.yaml"])[1])
    script = switching.sides(switching.DIFFS["scripts/setup.sh"])[1]
    if has_acls:
        switching.follow("acls", tmp_path)
    else:
        script = re.sub("kafka-acls .*", "", script)
    with services(file) as podman:
        wait_until(lambda: all(broker_ids(port) == {0, 1, 2} for port in (9092, 9093, 9094)), "one cluster has formed")
        shell(podman, "kafka1", script)
        podman.run("stop shop-kafka2-1")
        assert_record_arrives()


@contextlib.contextmanager
def services(file):
    """Starts a compose file. The image `shop` stands for an application, and has a shell, curl and Kafka's tools."""
    with Podman() as podman:
        podman.build_with_program({"apache": [switching.FULL_IMAGE, "docker.io/library/shop"]})
        compose = ["docker-compose", "--project-name=shop", f"--file={file}"]
        run(compose, "up --detach", env={"DOCKER_HOST": podman.url})
        try:
            yield podman
        finally:
            print(run(compose, "logs --tail=20", env={"DOCKER_HOST": podman.url}).stdout)


def shell(podman, service, script):
    return podman.run(f"exec shop-{service}-1 sh -ec", [script], timeout=120).stdout


def broker_ids(port):
    return set(Producer({"bootstrap.servers": f"localhost:{port}", "log_level": 0}).list_topics(timeout=60).brokers)


def assert_serves(podman, container):
    # Podman leaves it to systemd to repeat the health check.
    wait_until(lambda: podman.run("healthcheck run", container, check=False).returncode == 0, "the broker is healthy")
    assert_record_arrives()


def assert_record_arrives():
    producer = Producer(CLIENT)
    producer.produce("orders", b"one")
    assert producer.flush(60) == 0
    with contextlib.closing(Consumer(CLIENT | {"group.id": "readers", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"one"
