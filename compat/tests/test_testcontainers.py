"""The published Testcontainers modules take Ottla's images for Kafka's and Redpanda's.

Each program in clients/testcontainers/ starts the containers of its module, creates a topic, sends a record and polls
it. It prints a line for each container, which begins with PASS or FAIL.
"""

import re

import pytest

from harness import COMPAT, run
from harness.install import build_tools, install
from support import require, switching
from support.containers import PODMAN_NEEDS, Podman

# The modules behave differently for some names and versions. These versions do not exist, so nothing is downloaded.
IMAGES = {
    "apache": ["docker.io/apache/kafka:99.9.9", "docker.io/apache/kafka-native:99.9.9", switching.FULL_IMAGE],
    "confluent": [
        "docker.io/confluentinc/cp-kafka:99.9.9",
        "docker.io/confluentinc/cp-kafka:7.3.99",
        "docker.io/confluentinc/confluent-local:99.9.9",
    ],
    "redpanda": ["docker.io/redpandadata/redpanda:v99.9.9", "docker.redpanda.com/redpandadata/redpanda:v99.9.9"],
}
VARIABLES = {
    # The programs also use the image under its own name, as the guide "Switch your tests" does.
    "IMAGE": switching.IMAGE,
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    # Without these, some modules use another address if the test itself runs in a container.
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
}


@pytest.fixture(params=sorted(COMPAT.glob("clients/testcontainers/*")), ids=lambda source: source.name)
def program(request):
    require(*build_tools(request.param))
    return install(request.param, f"testcontainers-{request.param.name}")


@pytest.mark.parametrize("language", ["java", "python", "node"])
def test_program_has_the_line_of_the_guide(language):
    _, after = switching.sides(switching.DIFFS[language].split(" ...\n")[-1])
    expression = re.sub(f"""['"]{switching.IMAGE}['"]""", "OTTLA", after.partition(" = ")[2].rstrip(";\n"))
    [source] = COMPAT.glob(f"clients/testcontainers/{language}/[Mm]ain.*")
    assert "OTTLA" in expression and expression in source.read_text()


@pytest.mark.slow
@pytest.mark.isolated
@pytest.mark.needs(*PODMAN_NEEDS, "bash-static", "busybox")
def test_module_starts_the_images(program):
    home, command = program
    with Podman() as podman:
        podman.build_with_program(IMAGES)
        output = run(command, cwd=home, env=VARIABLES | {"DOCKER_HOST": podman.url}, timeout=300).stdout
    assert {line.partition(" ")[0] for line in output.splitlines()} == {"PASS"}, output
