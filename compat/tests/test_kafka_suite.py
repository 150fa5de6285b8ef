"""Apache Kafka's own integration tests, from its published jars, against clusters of Ottla's processes.

kafka-tests/tests.txt lists the classes. The variable KAFKA_TEST_METHOD, a regular expression, selects methods.
"""

import hashlib
import itertools
import os
import re
import warnings
from xml.etree import ElementTree

import pytest

from harness import COMPAT, ottla, run
from harness.kafka import JARS, compile_java, jdk
from harness.paths import cached
from support.cargo import build_with_all_features
from support.outputs import rows

SUITE = COMPAT / "kafka-tests"
OPTION = re.compile("alone|flaky=.+|gssapi|log-errors|no-http|tls|-.+")
CLASSES = {
    name: list(itertools.takewhile(OPTION.fullmatch, rest))
    for name, *rest in rows((SUITE / "tests.txt").read_text())
    if name != "#"
}
JVM = "-Xmx1g -XX:+EnableDynamicAgentLoading --add-exports java.security.jgss/sun.security.krb5=ALL-UNNAMED"
JUNIT = "org.junit.platform.console.ConsoleLauncher execute --disable-banner --disable-ansi-colors --details=tree"


@pytest.fixture(scope="module")
def class_path():
    copy = "mvn -q -B dependency:copy-dependencies -DincludeScope=runtime -DexcludeArtifactIds=bcprov-jdk15on"
    digest = hashlib.sha256((SUITE / "pom.xml").read_bytes()).hexdigest()
    jars = cached(JARS / f"tests-{digest[:16]}", lambda path: run(copy, [f"-DoutputDirectory={path}"], cwd=SUITE))
    return compile_java(f"{SUITE}/resources:{jars}/*", *sorted(SUITE.rglob("*.java")))


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn")
@pytest.mark.parametrize("name", CLASSES)
def test_kafkas_test_class_passes(name, class_path, tmp_path):
    options = CLASSES[name]
    methods = [f"--exclude-methodname=^{name}#{option[1:]}$" for option in options if option.startswith("-")]
    if method := os.environ.get("KAFKA_TEST_METHOD"):
        methods = [f"--include-methodname=^{name}#{method}$"]
    flaky = [option.removeprefix("flaky=") for option in options if option.startswith("flaky=")]
    failed = failed_methods(name, methods, class_path, tmp_path / "first")
    assert not [method for method in failed if not any(re.fullmatch(pattern, method) for pattern in flaky)]
    for method in failed:
        warnings.warn(f"{name}#{method} has failed, and is retried", stacklevel=1)
        assert not failed_methods(name, [f"--include-methodname=^{name}#{method}$"], class_path, tmp_path / method)


def failed_methods(name, filters, class_path, directory):
    """Runs the methods of a class that pass JUnit's filters."""
    options = CLASSES[name]
    env = {"OTTLA": build_with_all_features() if "gssapi" in options else ottla()}
    env |= {variable: 1 for option, variable in [("alone", "ALONE"), ("no-http", "NO_HTTP")] if option in options}
    env |= {"RUST_LOG": "org.apache.kafka=ERROR"} if "log-errors" in options else {}
    # Generating TLS keys takes five times as long without the optimizing compiler.
    compiler = "" if "tls" in options else "-XX:TieredStopAtLevel=1"
    java = [jdk("java"), "-cp", class_path, f"-Dlog4j2.configurationFile={SUITE}/resources/log4j2.properties"]
    directory.mkdir()
    selection = ["--reports-dir=reports", "--select-class", name, *filters]
    result = run(java, JVM, compiler, JUNIT, selection, env=env, cwd=directory, check=False)
    print(result.stdout, result.stderr[-3000:])
    # A failure around the methods, as in @AfterAll, belongs to none of them and is never retried.
    assert re.search(r" 0 containers failed", result.stdout)
    cases = ElementTree.parse(directory / "reports/TEST-junit-jupiter.xml").iter("testcase")
    failed = {
        re.match(r"\w+", case.get("name"))[0] for case in cases if case.findall("failure") or case.findall("error")
    }
    assert bool(failed) == (result.returncode != 0)
    assert failed or re.search(r" [1-9]\d* tests successful", result.stdout)
    return sorted(failed)
