"""The changes for containers in the guide "Switch your tests" work, on the files in before_switch/.

Those for Spring and Kafka Streams are in test_packages.py, and those for Testcontainers in test_testcontainers.py.
"""

import contextlib
import re
import shlex
import shutil
from pathlib import Path

import pytest
import yaml
from confluent_kafka import Consumer, Producer

from harness import run, wait_until
from support import switching
from support.containers import PODMAN_NEEDS, Podman

BEFORE = Path(__file__).with_name("before_switch")
CLIENT = {"bootstrap.servers": "localhost:9092"}

pytestmark = [pytest.mark.slow, pytest.mark.isolated, pytest.mark.needs(*PODMAN_NEEDS, "bash-static", "busybox")]


@pytest.mark.needs("deb:aardvark-dns", "docker-compose")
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


def assert_serves(podman, container):
    # Podman leaves it to systemd to repeat the health check.
    wait_until(lambda: podman.run("healthcheck run", container, check=False).returncode == 0, "the broker is healthy")
    producer = Producer(CLIENT)
    producer.produce("orders", b"one")
    assert producer.flush(60) == 0
    with contextlib.closing(Consumer(CLIENT | {"group.id": "readers", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"one"
