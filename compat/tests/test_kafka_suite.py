"""Apache Kafka's own integration tests, from its published jars, against clusters of Ottla's processes.

kafka-tests/tests.txt lists the classes. The variable KAFKA_TEST_METHOD, a regular expression, selects methods.
"""

import hashlib
import itertools
import os
import re

import pytest

from harness import COMPAT, ottla, run
from harness.kafka import JARS, compile_java, jdk
from harness.paths import cached
from support.cargo import build_with_all_features
from support.outputs import rows

SUITE = COMPAT / "kafka-tests"
OPTION = re.compile("alone|flaky|gssapi|no-http|tls|-.+")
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


def with_marks(name):
    marks = [pytest.mark.flaky(reason="see its line in tests.txt")] if "flaky" in CLASSES[name] else []
    return pytest.param(name, marks=marks)


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn")
@pytest.mark.parametrize("name", [with_marks(name) for name in CLASSES])
def test_kafkas_test_class_passes(name, class_path, tmp_path):
    options = CLASSES[name]
    env = {"OTTLA": build_with_all_features() if "gssapi" in options else ottla()}
    env |= {variable: 1 for option, variable in [("alone", "ALONE"), ("no-http", "NO_HTTP")] if option in options}
    methods = [f"--exclude-methodname=^{name}#{option[1:]}$" for option in options if option.startswith("-")]
    if method := os.environ.get("KAFKA_TEST_METHOD"):
        methods = [f"--include-methodname=^{name}#{method}$"]
    # Generating TLS keys takes five times as long without the optimizing compiler.
    compiler = "" if "tls" in options else "-XX:TieredStopAtLevel=1"
    java = [jdk("java"), "-cp", class_path, f"-Dlog4j2.configurationFile={SUITE}/resources/log4j2.properties"]
    result = run(java, JVM, compiler, JUNIT, "--select-class", name, methods, env=env, cwd=tmp_path, check=False)
    print(result.stdout, result.stderr[-3000:])
    assert result.returncode == 0
    assert re.search(r" [1-9]\d* tests successful", result.stdout)
