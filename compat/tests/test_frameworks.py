"""The manual's snippets for Spring Boot's @ServiceConnection, Quarkus, Micronaut and Go work.

The Java projects are in before_switch/. `switching.follow` explains how the guide marks the changes to them.
"""

import contextlib
import os
import re
import shutil
from pathlib import Path

import pytest
import test_packages
from test_packages import JVM_OPTIONS, RECIPES, edit, maven, maven_with_jar
from test_testcontainers import VARIABLES

from harness import COMPAT, Node, ottla, run
from support import switching
from support.containers import PODMAN_NEEDS, Podman

BEFORE = Path(__file__).with_name("before_switch")
NO_BINARY = [f"-DargLine={JVM_OPTIONS} -Dos.arch=riscv64"]

pytestmark = pytest.mark.slow
needs_java = pytest.mark.needs("javac", "mvn")
needs_podman = pytest.mark.needs(*PODMAN_NEEDS, "bash-static", "busybox")
libraries = test_packages.libraries


@needs_java
@pytest.mark.parametrize("annotation", [False, True], ids=["property", "annotation"])
def test_spring_boot_passes_with_the_jar_in_place_of_a_service_connection(libraries, annotation):
    copy_project("spring")
    switching.follow("spring-jar")
    if annotation:
        edit(Path("src/test/resources/config/application.properties"), "ottla.enabled=true", "")
        for file in Path().rglob("*Test.java"):
            edit(file, "@SpringBootTest", "@SpringBootTest @ottla.junit.EmbeddedOttla")
    assert_passes_with_jar(libraries, tests=2)


@needs_java
@pytest.mark.parametrize("companion", [False, True], ids=["dev-services", "companion"])
def test_quarkus_passes_with_the_jar(libraries, companion):
    copy_project("quarkus")
    switching.follow("quarkus-jar")
    if companion:
        switching.follow("quarkus-companion")
    else:
        Path("src/test/java/shop/CompanionTest.java").unlink()
    assert_passes_with_jar(libraries, tests=3 if companion else 2)


@needs_java
def test_micronaut_passes_with_the_jar(libraries, monkeypatch):
    # Test Resources starts a server, which would otherwise listen on all addresses.
    monkeypatch.setenv("MICRONAUT_SERVER_HOST", "localhost")
    copy_project("micronaut")
    switching.follow("micronaut")
    # The listener now joins its group after the record was sent, so the test needs the guide's auto.offset.reset.
    delayed = 'start(Map.of("group.initial.rebalance.delay.ms", 5000))'
    edit(Path("src/test/java/shop/WithOttla.java"), r"start\(\)", delayed)
    assert_passes_with_jar(libraries, tests=1)


@needs_java
def test_micronaut_keeps_its_other_kafka_without_a_binary(libraries, monkeypatch):
    copy_project("micronaut")
    switching.follow("micronaut")
    use_tested_jar()
    # This broker stands for the container of Test Resources, which the test would have to pull.
    with Node() as broker:
        monkeypatch.setenv("KAFKA_BOOTSTRAP_SERVERS", f"localhost:{broker.port}")
        monkeypatch.setenv("KAFKA_AUTO_OFFSET_RESET", "earliest")
        assert summary(tests=1) in maven_with_jar(libraries, NO_BINARY, "-Dmicronaut.test.resources.enabled=false")


@needs_java
@needs_podman
@pytest.mark.isolated
def test_quarkus_uses_dev_services_without_a_binary(libraries, switched_quarkus, monkeypatch):
    # Ottla's image stands for Kafka's, which the test would have to pull.
    switching.follow("quarkus-image")
    with container_engine(monkeypatch):
        assert summary(tests=3, skipped=1) in maven_with_jar(libraries, "--offline", NO_BINARY)


@needs_java
@needs_podman
@pytest.mark.isolated
@pytest.mark.parametrize("project", ["spring", "quarkus"], indirect=True)
def test_framework_passes_with_the_image(project, monkeypatch):
    switching.follow(f"{project}-image")
    if project == "spring":
        # The guide shows the change for the bean, and says that a field needs the same.
        tests, container = Path("src/test/java/shop"), "new KafkaContainer.*"
        changed = re.search(container, (tests / "TestcontainersConfiguration.java").read_text())[0]
        edit(tests / "OrdersTest.java", container, changed)
    with container_engine(monkeypatch):
        assert summary(tests=2) in maven("--offline test", [f"-DargLine={JVM_OPTIONS}"])


@pytest.mark.needs("go")
def test_go_helper_starts_brokers_for_parallel_tests():
    for name in "go.mod", "go.sum":
        shutil.copy(COMPAT / "clients/franz-go" / name, ".")
    for name in "ottla_test.go", "orders_test.go":
        Path(name).write_text(RECIPES[name])
    Path("second_test.go").write_text(RECIPES["orders_test.go"].replace("func Test", "func TestSecond"))
    Path("ottla").symlink_to(ottla())
    assert run("gofmt -l .").stdout == ""
    output = run("go test -v -parallel=2", env={"PATH": f"{Path.cwd()}:{os.environ['PATH']}"}).stdout
    assert output.count("--- PASS") == 2


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def project(request):
    """Copies a project, and downloads its dependencies, because an isolated test has no network. Returns its name."""
    copy_project(request.param)
    if "OUTER_UID" not in os.environ:
        maven("test -Dgroups=none", [f"-DargLine={JVM_OPTIONS}"])
    return request.param


@pytest.fixture
def switched_quarkus(libraries):
    """Like `project`, for the Quarkus project with the jar."""
    copy_project("quarkus")
    switching.follow("quarkus-jar")
    switching.follow("quarkus-companion")
    use_tested_jar()
    if "OUTER_UID" not in os.environ:
        maven_with_jar(libraries, "-Dgroups=none")


@contextlib.contextmanager
def container_engine(monkeypatch):
    with Podman() as podman:
        podman.build_with_program({"apache": [switching.FULL_IMAGE]})
        for name, value in (VARIABLES | {"DOCKER_HOST": podman.url}).items():
            monkeypatch.setenv(name, value)
        yield


def copy_project(name):
    shutil.copytree(BEFORE / name, ".", dirs_exist_ok=True)


def use_tested_jar():
    tested = r"<groupId>${ottla.group}\1<version>${ottla.version}<"
    edit(Path("pom.xml"), "<groupId>[^<]*(</groupId><artifactId>ottla-junit</artifactId>)<version>[^<]*<", tested)


def assert_passes_with_jar(libraries, tests):
    use_tested_jar()
    output = maven_with_jar(libraries)
    assert summary(tests) in output
    # Testcontainers logs the first message if Docker is available, and Quarkus logs the second one if it is not.
    assert "Creating container" not in output and "Docker isn't working" not in output


def summary(tests, skipped=0):
    return f"Tests run: {tests}, Failures: 0, Errors: 0, Skipped: {skipped}\n"
