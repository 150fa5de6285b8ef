"""The examples in docs/connect/ run against a real node, and print what their pages say.

The words after the language of a code block, which readers do not see, say what to do with the block:

  file=PATH            write it to this file; a later block replaces an earlier one
  install              run it once, and keep the result in the cache
  broker               start the node with the options of this command
  run                  run it to its end
  start                leave it running, and press Ctrl+C at the end of the example
  output=once          the preceding block prints these lines in this order; `…` matches any text
  output=soon          the same, but repeat the command until it does
  variant              use this block only in the page's second example, such as the one with TLS and SCRAM
"""

import contextlib
import hashlib
import os
import re
import shlex
import shutil
import signal
from typing import NamedTuple

import pytest

from harness import ROOT, Node, Process, free_port, ottla, run, wait_until
from harness.keystores import PASSWORD, KeyStores
from harness.paths import CACHE, cached
from harness.settings import QUICK_GROUPS, with_minimum
from support import require, slow
from support.security import AUTHORIZER

GUIDES = ROOT / "docs/connect"
HEADING_OR_BLOCK = re.compile(r"(?ms)^## (?P<heading>[^\n]+)|^```\w+(?P<marks>[^\n]*)\n(?P<text>.*?)^```")
TOOLS = {"python": [], "nodejs": ["npm"], "go": ["go"], "java": ["javac", "mvn"]}
USER, USER_PASSWORD = "orders-app", "change-me"
# These JVMs live for seconds, so their optimizing compiler is not worth its cost.
JVM_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
QUICK_SHARE_GROUPS = with_minimum("group.share", {"heartbeat.interval.ms": 300})
# `go run` may have to compile the standard library first.
COMMAND_TIMEOUT = 300
STATUS_AFTER_CTRL_C = {"java": [130], "go": [0, 1]}

pytestmark = pytest.mark.timeout(1800)
plaintext_and_secured = pytest.mark.parametrize("secured", [False, True], ids=["plaintext", "tls-scram"])


@plaintext_and_secured
@pytest.mark.parametrize("language", ["python", slow("nodejs"), slow("go"), slow("java")])
def test_producer_consumer_and_serializer(example, language, secured):
    require(*TOOLS[language])
    node = example(blocks(language, variant=secured, without="Spring Boot"), secured)
    assert_orders_are_committed(node)
    # The record really has the registry's format, and is not only readable by the program that wrote it.
    [invoice] = read_invoices(node)
    assert invoice.replace(" ", "") == '{"id":"invoice-1","cents":1250}'


@pytest.mark.slow
@pytest.mark.needs(*TOOLS["java"])
@plaintext_and_secured
def test_spring_boot(example, secured):
    sections = blocks("java", only="Start a broker") + blocks("java", variant=secured, only="Spring Boot")
    assert_orders_are_committed(example(sections, secured))


@pytest.mark.parametrize("language", ["python", slow("java")])
def test_share_consumer_and_dead_letters(example, language):
    require(*TOOLS[language])
    other = "Consume in Java" if language == "python" else "Consume in Python"
    example(blocks(language, only="Set up the project") + blocks("share-groups", without=other))


@pytest.mark.slow
@pytest.mark.needs(*TOOLS["java"])
@pytest.mark.parametrize("streams_group", [False, True], ids=["classic", "streams"])
def test_kafka_streams(example, streams_group):
    example(blocks("kafka-streams", variant=streams_group))


@pytest.mark.needs("curl", "deb:jq")
def test_schema_registry_guide(example):
    example(blocks("schema-registry"))


def assert_orders_are_committed(node):
    assert re.search(r"billing +orders +0 +3 +3 +0 ", node.tool("consumer-groups --describe --group billing"))


def read_invoices(node):
    options = "console-consumer --topic invoices --from-beginning --max-messages 1 --schema-registry"
    properties = [f"--formatter-property={setting}" for setting in node.registry_settings]
    return node.tool(options, node.registry_url, properties).splitlines()


class Block(NamedTuple):
    marks: dict
    text: str


def blocks(page, variant=False, only=None, without=None):
    """The marked code blocks of a page. `only` and `without` name a section."""
    found, section = [], None
    for match in HEADING_OR_BLOCK.finditer((GUIDES / f"{page}.md").read_text()):
        if match["heading"]:
            section = match["heading"]
        elif match["marks"] and only in (None, section) and (without is None or section != without):
            found.append(Block(dict(mark.partition("=")[::2] for mark in match["marks"].split()), match["text"]))
    assert found, f"{page}.md has no such examples"
    assert not variant or any("variant" in block.marks for block in found), f"{page}.md has no variant"
    return [block for block in found if variant or "variant" not in block.marks]


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    require("openssl")
    return KeyStores(tmp_path_factory.mktemp("stores"))


@pytest.fixture
def example(request, enter, tmp_path):
    """`example(blocks)` does what a reader would do with these blocks, and returns the node."""

    def follow(blocks, secured=False):
        stores = request.getfixturevalue("stores") if secured else None
        node = enter(GuideNode(blocks, stores))
        project = Project(tmp_path, node, enter)
        if secured:
            shutil.copy(stores.dir / "ca.pem", project.dir)
        project.install(blocks)
        project.follow(blocks)
        return node

    return follow


class GuideNode(Node):
    """The page's broker, on free ports. With `stores`, its second port and its registry need TLS, SCRAM and ACLs."""

    def __init__(self, blocks, stores):
        [command] = [block.text for block in blocks if "broker" in block.marks]
        registry = f"localhost:{free_port()}"
        self.stores = stores
        self.registry_url = f"{'https' if stores else 'http'}://{registry}"
        self.registry_settings = []
        flags = command.removeprefix("ottla ").replace("localhost:8081", self.registry_url if stores else registry)
        settings = QUICK_GROUPS | QUICK_SHARE_GROUPS | {"listeners": "PLAINTEXT://localhost:$port"}
        if stores:
            # The administrator's commands in overview.md must create the topics.
            flags = re.sub(r"--topic \S+", "", flags)
            settings |= AUTHORIZER | stores.java("broker") | {"super.users": "User:ANONYMOUS"}
            settings["listeners"] += ",SASL_SSL://localhost:$second_port"
            settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
            self.registry_settings = [
                f"basic.auth.user.info={USER}:{USER_PASSWORD}",
                "schema.registry.ssl.truststore.type=PEM",
                f"schema.registry.ssl.truststore.location={stores.dir}/ca.pem",
            ]
        super().__init__(settings, flags=f"{flags} --http off")

    def start(self):
        super().start()
        if self.stores:
            section = (GUIDES / "overview.md").read_text().partition("## Permissions")[2].replace("\\\n", "")
            for tool, options in re.findall(
                r"(?m)^ottla (\S+) (.*?) +--bootstrap-server .* admin\.properties", section
            ):
                self.tool(tool, shlex.split(options))
            wait_until(lambda: "accounting" in self.tool("acls --list"), "the broker knows the ACLs")

    def with_real_addresses(self, text):
        if self.stores:
            # The plaintext addresses stay, so that a program fails if it ignores the secure settings.
            addresses = {"a.example:9092": f"localhost:{self.second_port}", "https://a.example:8081": self.registry_url}
        else:
            addresses = {"localhost:9092": f"localhost:{self.port}", "http://localhost:8081": self.registry_url}
        for address, real in addresses.items():
            text = text.replace(address, real)
        return text


class Project:
    """The reader's directory and terminals."""

    def __init__(self, tmp_path, node, enter):
        self.dir, self.node, self.enter = tmp_path / "project", node, enter
        self.dir.mkdir()
        (tmp_path / "bin").mkdir()
        (tmp_path / "bin/ottla").symlink_to(ottla())
        self.env = {
            "PATH": f"{tmp_path}/bin:{os.environ['PATH']}",
            "OTTLA_BOOTSTRAP_SERVER": f"localhost:{node.port}",
            "KAFKA_PASSWORD": USER_PASSWORD,
            "PYTHONUNBUFFERED": 1,
            "JAVA_TOOL_OPTIONS": f"{JVM_OPTIONS} -Djava.io.tmpdir={tmp_path}",
        }

    def install(self, blocks):
        script = "".join(block.text for block in blocks if "install" in block.marks)
        pom = "".join(block.text for block in blocks if block.marks.get("file") == "pom.xml")
        if not script:
            return

        def fill(directory):
            if pom:
                (directory / "pom.xml").write_text(pom)
            run("sh -ec", [script], cwd=directory)

        digest = hashlib.sha256((script + pom).encode()).hexdigest()[:16]
        for path in cached(CACHE / "guides" / digest, fill).iterdir():
            if path.is_dir():
                (self.dir / path.name).symlink_to(path)
            else:
                shutil.copy(path, self.dir)

    def follow(self, blocks):
        for block in blocks:
            if name := block.marks.get("file"):
                (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
                (self.dir / name).write_text(self.node.with_real_addresses(block.text))
        running = []
        for block, following in zip(blocks, [*blocks[1:], Block({}, "")]):
            command = self.node.with_real_addresses(block.text)
            when = following.marks.get("output")
            expected = following.text if when else ""
            if "start" in block.marks:
                running.append(self.start(command, expected))
            elif "run" in block.marks and when == "soon":
                wait_until(lambda: prints(self.run(command), expected), f"{command} prints\n{expected}")
            elif "run" in block.marks:
                output = self.run(command)
                assert prints(output, expected), f"{command} should print\n{expected}but prints\n{output}"
        for process in running:
            process.assert_running()
            os.killpg(process.popen.pid, signal.SIGINT)
            assert process.popen.wait(60) in STATUS_AFTER_CTRL_C.get(process.name.split()[0], [0])
            assert not re.search(r"Traceback|Exception|Error\b|panic:|exit status", process.log()), process.log()

    def run(self, command):
        env = dict(self.env)
        # As its page says, only this program needs the authority in the JVM's own trust store.
        if self.node.stores and "Invoices.java" in command:
            store = self.node.stores.java("client", "PKCS12")["ssl.truststore.location"]
            options = f" -Djavax.net.ssl.trustStore={store} -Djavax.net.ssl.trustStorePassword={PASSWORD}"
            env["JAVA_TOOL_OPTIONS"] += options
        return run("bash -e -o pipefail -c", [command], cwd=self.dir, env=env, timeout=COMMAND_TIMEOUT).stdout

    def start(self, command, expected):
        assert expected, f"the page does not show the output of {command}"
        process = self.enter(Process(command.strip(), env=self.env))
        # If pytest runs as a background job of a shell, its children would otherwise ignore Ctrl+C.
        process.spawn("env --default-signal=INT", command, cwd=self.dir, start_new_session=True)
        self.enter(contextlib.ExitStack()).callback(process.kill_group)

        def has_printed():
            process.assert_running()
            return prints(process.log(), expected)

        wait_until(has_printed, f"{command} prints\n{expected}", 180)
        return process


def prints(output, expected):
    """Returns true if the output has the expected lines in their order. The widths of columns do not count."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    patterns = (".*".join(map(re.escape, " ".join(line.split()).split("…"))) for line in expected.splitlines() if line)
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)
