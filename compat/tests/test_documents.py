"""The manual is complete, and the commands in the README and in the guides work.

Each machine of a guide is a directory and a loopback address. The commands find only what the .deb contains and what
every Debian has. `systemctl` is imitated from the package's unit file; test_service.py uses the real one.

docs/internals/writing-the-manual.md explains which code blocks run, and how their output is checked.
"""

import contextlib
import dataclasses
import os
import re
import shutil
import socket
import subprocess
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import ROOT, Node, Process, free_port, ottla, run, wait_for_value, wait_until
from harness.settings import read_properties

BLOCK = re.compile(
    r"(?ms)^(?P<skip><!-- not tested -->\n+)?"
    r"```(?:sh|properties)\n# (?:On|(?P<file>/\S+) on) (?P<hosts>(?:[a-d]|old|new)\.example[^\n]*)\n(?P<text>.*?)^```"
    r"|^```text output=(?P<when>once|soon)\n(?P<output>.*?)^```"
)
CONTINUES = re.compile(r"<!-- test continues (\S+)#(\S+) -->")
HTML_LINK = re.compile(r'<(?:a|img|link|script)\b[^>]* (?:href|src)="([^"]*)"')
PAGES = [str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/**/*.md") if page.name != "SUMMARY.md"]
GUIDES = [
    document
    for document in sorted(ROOT.glob("docs/**/*.md"))
    if any(block["hosts"] and not block["skip"] for block in BLOCK.finditer(document.read_text()))
    and document.stem != "writing-the-manual"
]
GROWING = ROOT / "docs/operations/scaling.md"
ADDRESSES = {"a": "127.0.21.1", "b": "127.0.21.2", "c": "127.0.21.3", "d": "127.0.21.4"}
PRINTS_NOTHING = "--under-replicated-partitions"
# The id that stands for the user `ottla`. Only root can give files to another user.
SERVICE_USER = os.geteuid() or 54321
SYSTEM_PROGRAMS = "cat chmod chown cp cut date echo find grep gzip head install mkdir mv openssl printf rm sed sh"
SYSTEM_PROGRAMS += " sort tar tee"


def test_landing_page_links_to_every_part_of_the_manual():
    links = re.findall(r"\]\((.*?)\)", (ROOT / "docs/README.md").read_text())
    assert {page.partition("/")[0] for page in PAGES if "/" in page} <= {link.partition("/")[0] for link in links}


def test_packaged_manual_shows_no_test_scaffolding(tmp_path):
    run(ROOT / "packages/copy-manual", tmp_path)
    runbook = "operations/replace-a-disk.md"
    assert "rm -r" in (ROOT / "docs" / runbook).read_text()
    text = (tmp_path / runbook).read_text()
    assert "rm -r" not in text and "<!--" not in text and "## Special cases" in text


def test_every_private_wire_field_is_documented():
    definitions = "".join(file.read_text() for file in ROOT.glob("crates/messages/definitions/**/*.txt"))
    fields = re.findall(r"(ottla_\w+): .*#(\d+)", definitions)
    assert fields and len(fields) == definitions.count("ottla_")
    rows = re.findall(r"(?m)^\| `(ottla_\w+)` \| (\d+) \|", (ROOT / "docs/reference/wire-fields.md").read_text())
    assert sorted(rows) == sorted(fields)


@pytest.mark.needs("mdbook")
def test_manual_has_every_page_with_working_links_and_search(tmp_path):
    # mdBook only warns of text that it takes for an HTML tag, and so leaves out.
    assert "WARN" not in run("mdbook build --dest-dir", tmp_path, cwd=ROOT).stderr
    names = [page.replace("README.md", "index.md").removesuffix(".md") + ".html" for page in PAGES]
    assert [name for name in names if not (tmp_path / name).exists()] == [], "add these to docs/SUMMARY.md"
    (search_index,) = (file.read_text() for file in tmp_path.glob("searchindex*.js"))
    assert [name for name in names if f'"{name}#' not in search_index] == []

    repository = tomllib.loads((ROOT / "book.toml").read_text())["output"]["html"]["git-repository-url"]
    pages = {file: file.read_text() for file in tmp_path.rglob("*.html")}

    def resolves(page, link):
        path, _, anchor = link.partition("#")
        if path.startswith(f"{repository}/blob/main/"):
            return (ROOT / path.removeprefix(f"{repository}/blob/main/")).exists()
        target = (page.parent / path).resolve() if path else page
        is_there = target.is_relative_to(tmp_path) and target.exists()
        return "://" in path or (is_there and (not anchor or f'id="{anchor}"' in pages[target]))

    links = [(page, link) for page, html in pages.items() for link in HTML_LINK.findall(html)]
    assert [f"{page.relative_to(tmp_path)}: {link}" for page, link in links if not resolves(page, link)] == []


def test_readme_example_prints_what_it_says():
    block = next(block for block in (ROOT / "README.md").read_text().split("```")[1::2] if "# prints: " in block)
    with Node(flags="--port $port") as broker:
        commands = block.removeprefix("sh").replace("target/release/ottla", str(ottla()))
        env = {"OTTLA_BOOTSTRAP_SERVER": broker.address}
        assert run("sh -ec", [commands], env=env, timeout=60).stdout == block.split("# prints: ")[1]


@pytest.mark.needs("openssl", "dpkg-deb")
@pytest.mark.parametrize("guide", [guide for guide in GUIDES if guide != GROWING], ids=lambda guide: guide.stem)
def test_commands_of_the_guide_work(guide, machines):
    follow(steps_of(guide), machines)


@pytest.mark.needs("openssl", "dpkg-deb")
@pytest.mark.parametrize("old_node", ["running", pytest.param("dead", marks=pytest.mark.slow)])
def test_cluster_survives_a_kill_after_one_of_three_nodes_is_replaced(old_node, machines):
    follow(preparation_for(GROWING), machines)
    topic = "--bootstrap-server d.example:9092 --topic orders"
    machines["a"].run_block("""ottla topics --bootstrap-server a.example:9092 --topic orders --create --partitions 3
echo first | ottla console-producer --bootstrap-server a.example:9092 --topic orders""")
    steps = parse_steps(GROWING.read_text())
    if old_node == "dead":
        machines["c"].kill()
        steps = [step for step in steps if step.hosts != ["c"]]
    follow(steps, machines)
    machines["d"].run_block("ottla doctor --bootstrap-server d.example:9092 --min-free-percent 0", is_repeated=True)
    machines["a"].kill()
    commands = f"""ottla topics --bootstrap-server d.example:9092 --topic later --create --replica-assignment 2:4
printf 'second\\nthird\\n' | ottla console-producer {topic} --sync
ottla console-consumer {topic} --from-beginning --max-messages 3"""
    machines["d"].run_block(commands, "first")


@dataclasses.dataclass
class Step:
    """A code block: commands, or the content of `file`."""

    hosts: list
    text: str
    file: str | None
    # What the last command must print, and whether it is repeated until it does.
    output: str = ""
    is_repeated: bool = False


def parse_steps(text):
    steps = []
    text = text.replace("old.example", "a.example").replace("new.example", "b.example")
    for block in BLOCK.finditer(text):
        if block["when"]:
            steps[-1].output, steps[-1].is_repeated = block["output"], block["when"] == "soon"
        elif not block["skip"]:
            steps.append(Step(re.findall(r"\b([a-d])\.example", block["hosts"]), block["text"], block["file"]))
    return steps


def steps_of(guide):
    return preparation_for(guide) + parse_steps(guide.read_text())


def preparation_for(guide):
    """Returns the steps of the sections of other guides that this guide continues."""
    steps = []
    for path, anchor in CONTINUES.findall(guide.read_text()):
        sections = (guide.parent / path).read_text().split("\n## ")
        [section] = (text for text in sections if text.partition("\n")[0].lower().replace(" ", "-") == anchor)
        steps += parse_steps(section)
    return steps


def follow(steps, machines):
    for step in steps:
        targets = [machines[name] for name in step.hosts]
        if step.file:
            for machine in targets:
                machine.write_file(step.file, step.text)
        else:
            # Nodes start side by side, because none serves before a majority of the controllers runs.
            with ThreadPoolExecutor(len(targets) if re.search("systemctl (start|enable)", step.text) else 1) as pool:
                list(pool.map(lambda machine: machine.run_block(step.text, step.output, step.is_repeated), targets))
        for machine in targets:
            machine.assert_secrets_are_private()


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    """The unpacked .deb. Its bin/ has the system's programs, so that commands find no other installation of Kafka."""
    root = tmp_path_factory.mktemp("package")
    run(
        ROOT / "packages/debian/build",
        ottla(),
        "1 all",
        root,
        ROOT / "NOTICE",
        env={"DPKG_DEB_COMPRESSOR_TYPE": "none"},
    )
    run("dpkg-deb --extract ottla_1_all.deb .", cwd=root)
    (root / "bin").mkdir()
    for name in SYSTEM_PROGRAMS.split():
        (root / "bin" / name).symlink_to(shutil.which(name))
    yield root
    shutil.rmtree(root)


@pytest.fixture
def machines(package, tmp_path):
    port = free_port(3)
    with contextlib.ExitStack() as stack:
        yield {name: stack.enter_context(Machine(tmp_path / name, port, package)) for name in ADDRESSES}


class Machine(Process):
    """A machine with the package installed. The process is its service."""

    def __init__(self, home, port, package):
        super().__init__(f"machine {home.name}", home)
        self.port = port
        self.background = contextlib.ExitStack()
        unit = (package / "usr/lib/systemd/system/ottla.service").read_text()
        self.unit = unit.replace("/usr/bin/", f"{package}/usr/bin/")
        self.clean_env = ["env", "-i", f"HOME={home}", f"PATH={package}/usr/bin:{package}/bin"]
        self.clean_env.append(f"OTTLA_BOOTSTRAP_SERVER=localhost:{port}")  # Stands for the default address.
        (home / "etc").mkdir()
        (home / "backups").mkdir()
        self.write_file("/etc/ottla/server.properties", (package / "etc/ottla/server.properties").read_text())

    def close(self):
        self.background.close()
        super().close()

    def localize(self, text):
        """Replaces the addresses, ports, paths and users of the guides by those of this test."""
        text = re.sub(r"ID_OF_(\w)", lambda match: (self.dir.parent / match[1].lower() / "id").read_text(), text)
        text = re.sub(r"(?<=chown )ottla|(?<=-o )ottla", str(SERVICE_USER), text).replace("scp ", "cp ")
        for name, address in ADDRESSES.items():
            text = text.replace(f"{name}.example:/var/lib/ottla", f"{self.dir.parent / name}/data")
            text = text.replace(f"{name}.example:~", str(self.dir.parent / name))
            text = text.replace(f"DNS:{name}.example", f"IP:{address}")
            text = re.sub(rf"\b{name}\.example", address, text)
        text = text.replace(":9092", f":{self.port}").replace(":9093", f":{self.port + 1}")
        text = text.replace("127.0.0.1:8080", f"{ADDRESSES[self.dir.name]}:{self.port + 2}")
        text = text.replace("/var/backups", f"{self.dir}/backups").replace("/mnt/tier", f"{self.dir.parent}/tier")
        return text.replace("/etc/ottla", f"{self.dir}/etc").replace("/var/lib/ottla", f"{self.dir}/data")

    def write_file(self, path, text):
        file = Path(self.localize(path))
        assert file.is_relative_to(self.dir), f"the test has no place for {path}"
        file.write_text(self.localize(text))

    def run_block(self, block, output="", is_repeated=False):
        """Runs commands. The other arguments apply to the last one."""
        *commands, last = re.findall(r"(?m)^[^#\n].*", re.sub(r"\\\n *", "", block))
        for command in commands:
            self.run_command(command)
        self.run_command(last, output, is_repeated)

    def run_command(self, command, output="", is_repeated=False):
        print(f"{self}: {command}")
        if re.fullmatch("systemctl (stop|restart|disable --now) ottla", command) and self.is_running():
            self.stop()
        if re.fullmatch("systemctl (start|restart|enable --now( --no-block)?) ottla", command):
            self.start_service()
        elif (background := re.sub(r"^systemd-run( --\S+)* | &$", "", command)) != command:
            process = self.background.enter_context(Process(command))
            process.spawn(self.clean_env, self.localize(background))
        elif is_repeated or PRINTS_NOTHING in command:
            wait_for_value(lambda: self.failure_of(command, output), None, timeout=60)
        elif not re.fullmatch("systemctl (stop|disable --now) ottla", command):
            failure = self.failure_of(command, output)
            assert not failure, failure

    def failure_of(self, command, expected):
        """Runs the command. Returns its output if it fails or prints something unexpected, and otherwise None."""
        shell = [*self.clean_env, "sh", "-ec", self.localize(command)]
        result = run(shell, cwd=self.dir, umask=0o022, input="", stderr=subprocess.STDOUT, check=False, timeout=120)
        output = result.stdout
        if expected:
            is_expected = all(contains(output, line) for line in self.localize(expected).splitlines())
        else:
            is_expected = PRINTS_NOTHING not in command or not output.strip()
        # Kafka's tool for groups exits with 0 after an error.
        return None if result.returncode == 0 and "\nError: " not in output and is_expected else f"{command}\n{output}"

    def start_service(self):
        self.assert_service_can_read_its_files()
        assert "\nType=notify\n" in self.unit
        format_option = "" if self.popen else re.search(r"(?m)^Environment=FORMAT=(.*)", self.unit)[1]
        command = self.localize(re.search(r"(?m)^ExecStart=(.*)", self.unit)[1]).replace("$FORMAT", format_option)

        def is_ready():
            self.assert_running()
            with contextlib.suppress(BlockingIOError):
                return b"READY=1" in systemd.recv(1000, socket.MSG_DONTWAIT)

        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("")
            self.spawn(self.clean_env, f"NOTIFY_SOCKET=@{systemd.getsockname()[1:].decode()}", command)
            wait_until(is_ready, f"{self} is ready", timeout=120)
        (self.dir / "id").write_text(read_properties(self.dir / "data/meta.properties")["directory.id"])

    def assert_service_can_read_its_files(self):
        config = self.dir / "etc/server.properties"
        for file in [config, *map(Path, re.findall(r"store\.location=(.*)", config.read_text()))]:
            assert file.stat().st_uid == SERVICE_USER or file.stat().st_mode & 0o004, f"ottla cannot read {file}"

    def assert_secrets_are_private(self):
        for file in self.dir.rglob("*"):
            is_brokers = file == self.log_file or file.is_relative_to(self.dir / "data")
            if not is_brokers and file.is_file() and file.stat().st_mode & 0o077:
                assert not re.search(b"PRIVATE KEY|password=", file.read_bytes()), f"other users can read {file}"


def contains(output, line):
    """Returns whether the output has this line. `…` stands for any text, and the width of spaces does not count."""
    pattern = ".*".join(map(re.escape, " ".join(line.split()).split("…")))
    return re.search(pattern, re.sub(r"[ \t]+", " ", output)) is not None
