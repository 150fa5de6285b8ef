"""The documents' lines for installing work, and each platform gets its own program.

A release is prepared in a copy, and packed as the workflow does it. Local files take the place of GitHub and of the
registries. This machine's program is a small one that starts the program under test. The others are stand-ins that
cannot run, so the tests tell pip, npm and Java that they are on another platform, and compare what they choose.
"""

import json
import os
import platform
import re
import shutil
import struct
import sys
import tarfile
import zipfile
from pathlib import Path

import psutil
import pytest
import yaml

from harness import ROOT, Process, free_port, ottla, run
from harness.prerequisites import path_with
from harness.settings import read_properties
from support.containers import PODMAN_NEEDS, Podman
from support.releases import FIRST_RELEASE, IMAGE, OWNER, copy_sources, prepare

VERSION = "7.8.9"
GUIDES = [
    "README.md",
    "docs/README.md",
    "docs/getting-started/install.md",
    "docs/getting-started/tutorial.md",
    "docs/testing/test-libraries.md",
]
GUIDES += ["docs/testing/docker.md"]
JOBS = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
# The numbers of the machine types in an ELF header.
MACHINES = {"x86_64": 0x3E, "aarch64": 0xB7}
ADVICE = "no Ottla binary for .*WSL 2.*OTTLA_BINARY"
PYTHON = "import ottla; ottla.Broker().clear()"
NODE = "require('ottla').start().then(broker => broker.clear())"
JAVA = """class Start {
    public static void main(String[] args) { try (var broker = ottla.junit.OttlaBroker.start()) { broker.clear(); } }
}"""
# This copies the program that would be started to the file `chosen`.
JAVA_CHOICE = """class Choice {
    public static void main(String[] args) throws Exception {
        var path = Class.forName("ottla.junit.Program").getDeclaredMethod("path");
        path.setAccessible(true);
        java.nio.file.Files.copy(java.nio.file.Path.of((String) path.invoke(null)), java.nio.file.Path.of("chosen"));
    }
}"""
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

pytestmark = pytest.mark.needs("cc", "readelf")


def test_guides_have_only_the_lines_that_are_tested(clone):
    table, built = published_lines(clone), lines_for_built_packages(clone)
    assert list(table) == ["Download", "Docker", "pip", "npm", "Maven", "Gradle", "GitHub Actions"]

    command = r"(?m)(?:^|`)((?:curl .*\.tar\.gz|docker run -p|pip install|npm install|mvn install|testImpl)[^`\n]*)"
    lines = re.findall(command, "".join((clone / name).read_text() for name in GUIDES).replace("\\|", "|"))
    assert set(lines) <= {*table.values(), *built.values()} and len(lines) > len(table)


@pytest.mark.needs("curl")
def test_download_has_a_program_that_runs(release):
    script = f"{published_lines(release.clone)['Download']} && ottla-{VERSION}/ottla --version"
    assert run("bash -eo pipefail -c", [script], env=release.github()).stdout == run(ottla(), "--version").stdout

    write_script(release.tools / "mac/uname", 'if [ "$1" = -s ]; then echo Darwin; else echo arm64; fi')
    on_a_mac = f"PATH={release.tools}/mac:$PATH; {published_lines(release.clone)['Download']}"
    run("bash -eo pipefail -c", [on_a_mac], env=release.github())
    assert Path(f"ottla-{VERSION}/ottla").read_bytes() == release.programs["macos"]


@pytest.mark.slow
@pytest.mark.isolated
@pytest.mark.needs(*PODMAN_NEEDS, "bash-static", "busybox")
def test_docker_line_starts_a_broker(clone):
    with Podman() as podman:
        podman.build_with_program({"apache": [f"{IMAGE}:{VERSION}"]})
        options = published_lines(clone)["Docker"].removeprefix("docker")
        with Process("container", env=podman.env).spawn(podman.command, options) as container:
            container.wait_for_log("Kafka Server started")
            run(ottla(), "topics --bootstrap-server localhost:9092 --create --topic orders")


def test_pip_lines_install_a_broker(release):
    wheels = release.packages("wheel")
    index = {"PIP_NO_INDEX": 1, "PIP_FIND_LINKS": wheels, "PACKAGES": wheels}
    for target, lines in ("published", published_lines), ("built", lines_for_built_packages):
        run("sh -c", [f"{sys.executable} -m {lines(release.clone)['pip']}"], env=index | {"PIP_TARGET": target})
        python(PYTHON, target)


@pytest.mark.parametrize(
    ("tag", "program"),
    [
        ("manylinux2014_x86_64", "x86_64"),
        ("musllinux_1_1_aarch64", "aarch64"),
        ("macosx_11_0_arm64", "macos"),
        ("macosx_15_0_arm64", "macos"),
        ("macosx_15_0_x86_64", None),
        ("win_amd64", None),
    ],
)
def test_pip_chooses_the_program_of_the_platform(release, tag, program):
    options = f"--target . --platform {tag} --only-binary :all: --no-index --find-links"
    run([sys.executable], "-m pip install ottla", options, release.packages("wheel"))
    if program:
        assert Path("ottla/ottla").read_bytes() == release.programs[program]
    else:
        assert re.search(ADVICE, python(PYTHON, ".", check=False).stderr)
        python(PYTHON, ".", OTTLA_BINARY=ottla())


def test_tags_of_a_wheel_say_what_its_program_needs():
    def tag_of(program):
        run([sys.executable], ROOT / "packages/python/wheel.py", program, "1 m .")
        [wheel] = Path().glob("*.whl")
        tags = re.findall("Tag: py3-none-(.*)", zipfile.Path(wheel, "ottla-1.dist-info/WHEEL").read_text())
        assert wheel.name == f"ottla-1-py3-none-{'.'.join(tags)}.whl"
        wheel.unlink()
        return ".".join(tags)

    assert tag_of(compile_c("static", "int main() {}", "-static")) == "manylinux2014_m.musllinux_1_1_m"
    # A library that poses as part of a future glibc.
    Path("versions").write_text("GLIBC_2.100 { global: future; };")
    compile_c("libm.so.6", "void future() {}", "-shared -fPIC -Wl,-soname,libm.so.6,--version-script,versions")
    compile_c("libother.so.1", "void future() {}", "-shared -fPIC -Wl,-soname,libother.so.1")
    source = "void future(); int main() { future(); }"
    assert tag_of(compile_c("new", source, "libm.so.6")) == "manylinux_2_100_m"
    assert tag_of(compile_c("other", source, "libother.so.1")) == "linux_m"
    for version, tag in ((11, 0), "macosx_11_0_m"), ((14, 2), "macosx_15_0_m"):
        Path("mac").write_bytes(mach_o(*version))
        assert tag_of("mac") == tag


@pytest.mark.needs("npm")
@pytest.mark.parametrize("lines", ["published", "built"])
def test_npm_line_installs_a_broker_and_its_lock_file_fits_other_platforms(release, npm, lines):
    line = {"published": published_lines, "built": lines_for_built_packages}[lines](release.clone)["npm"]
    env = npm | {"PACKAGES": release.packages("npm")}
    install_with_npm(line, "windows", env | {"npm_config_os": "win32"}, check=False)
    assert [package.name for package in Path("windows/node_modules").glob("ottla*")] == ["ottla"]
    install_with_npm(line, ".", env)
    run("node --eval", [NODE])

    for system, cpu, program in ("darwin", "arm64", "macos"), ("linux", "arm64", "aarch64"), ("win32", "x64", None):
        run(f"npm ci --os {system} --cpu {cpu}", env=npm)
        installed = [file.read_bytes() for file in Path("node_modules").glob("*/ottla")]
        assert installed == ([release.programs[program]] if program else [])
        pretend = f"Object.defineProperties(process, {{platform: {{value: '{system}'}}, arch: {{value: '{cpu}'}}}});"
        if program:
            chosen = run("node --print", [pretend + "require('ottla/program.js').findProgram()"]).stdout.strip()
            assert Path(chosen).read_bytes() == release.programs[program] and os.access(chosen, os.X_OK)
        else:
            assert re.search(ADVICE, run("node --eval", [pretend + NODE], check=False).stderr)
    # These node_modules are now those of another platform.
    assert "npm install --include=optional" in run("node --eval", [NODE], check=False).stderr
    run("node --eval", [NODE], env={"OTTLA_BINARY": ottla()})


@pytest.mark.needs("npm", "node-22")
def test_npm_line_for_packages_of_one_platform_skips_nothing_silently(release, npm):
    line = lines_for_built_packages(release.clone)["npm"]

    def install(name, target, **options):
        """Installs on Node.js 22 from a directory in the project, as the guide suggests."""
        run("install -D", release.tools / "launcher", f"{name}/programs/{target}")
        Path(name, "vendor").mkdir()
        run(release.clone / "packages/npm/pack", f"programs {VERSION} vendor", ROOT / "NOTICE", cwd=name)
        return install_with_npm(line, name, npm | {"PACKAGES": "./vendor", "PATH": path_with("node-22")}, **options)

    here = f"linux-{run('node --print process.arch').stdout.strip()}"
    assert "EBADENGINE" not in install("native", here).stderr
    colleague = Path("native").rename("colleague")
    run("npm ci --os win32", cwd=colleague, env=npm)
    run("npm ci", cwd=colleague, env=npm)
    run("node --eval", [NODE], cwd=colleague)

    foreign = install("foreign", "darwin-arm64", check=False)
    assert foreign.returncode != 0 and re.search(ADVICE, foreign.stderr)


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn")
def test_maven_line_installs_a_broker(installed_jar, clone):
    project = "<modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>b</artifactId><version>1</version>"
    dependency = published_lines(clone)["Maven"]
    assert dependency in re.sub(r"\s", "", (clone / "docs/testing/test-libraries.md").read_text())
    Path("pom.xml").write_text(f"<project>{project}<dependencies>{dependency}</dependencies></project>")
    run("mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs", env={"MAVEN_OPTS": QUICK_JVM})
    java(JAVA, "libs/*")


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn", "gradle")
def test_gradle_line_installs_a_broker(installed_jar, clone):
    Path("build.gradle").write_text(f"""plugins {{ id 'java' }}
repositories {{ mavenLocal() }}
dependencies {{ {published_lines(clone)["Gradle"]} }}
tasks.register('libs', Copy) {{ from configurations.testRuntimeClasspath; into 'libs' }}""")
    run("gradle --offline --no-daemon --gradle-user-home home libs")
    java(JAVA, "libs/*")


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn")
def test_jar_chooses_the_program_of_the_platform(release):
    jar = release.packages("jar") / f"ottla-junit-{VERSION}.jar"
    for system, machine, program in (
        ("Mac OS X", "aarch64", "macos"),
        ("Linux", "aarch64", "aarch64"),
        ("Linux", "amd64", "x86_64"),
    ):
        java(JAVA_CHOICE, jar, system, machine)
        assert Path("chosen").read_bytes() == release.programs[program]
        Path("chosen").unlink()
    for system, machine in ("Windows 11", "amd64"), ("Mac OS X", "x86_64"):
        assert re.search(ADVICE, java(JAVA, jar, system, machine, check=False).stderr)
    java(JAVA, jar, "Linux", "riscv64", env={"OTTLA_BINARY": ottla()})


@pytest.mark.slow
@pytest.mark.needs("javac", "mvn", "npm")
def test_workflows_check_of_the_packages_on_a_mac_passes_on_linux(release):
    for kind in "wheel", "npm", "jar":
        shutil.copytree(release.packages(kind), ".", dirs_exist_ok=True)
    run("bash -eo pipefail -c", [JOBS["macos"]["steps"][-1]["run"]], timeout=300)


@pytest.mark.needs("curl")
def test_action_line_starts_a_broker(release):
    [step] = yaml.safe_load(published_lines(release.clone)["GitHub Actions"])
    repository, _, tag = step["uses"].partition("@")
    assert tag == f"v{VERSION}"
    try_action(release.clone, release.github() | {"ACTION_REPOSITORY": repository})


@pytest.mark.slow
@pytest.mark.needs("curl", "dpkg-deb", "javac", "mvn")
def test_job_for_a_clone_builds_what_it_caches_and_starts_a_broker(release):
    [job] = [snippet["jobs"]["test"] for snippet in workflow_snippets(release.clone) if "jobs" in snippet]
    _, restore, build, save, action, *_ = job["steps"]
    assert build["if"] == save["if"] == f"steps.{restore['id']}.outputs.cache-hit != 'true'"
    assert restore["with"]["path"] == save["with"]["path"] == "${{ env.PACKAGES }}"

    (release.clone / "target/release").mkdir()
    (release.clone / "target/release/ottla").write_bytes(release.programs[platform.machine()])
    packages = Path("packages").absolute()
    run("bash -e -c", [build["run"]], cwd=release.clone, env=release.env | {"PACKAGES": packages})
    assert {file.suffix for file in packages.iterdir()} >= {".whl", ".tgz", ".jar"}
    url = action["with"]["download-url"].replace("${{ env.PACKAGES }}", str(packages))
    try_action(release.clone, {"INPUT_DOWNLOAD_URL": url})
    run("sh -c", [lines_for_built_packages(release.clone)["Archive"]], env={"PACKAGES": packages})


@pytest.mark.slow
@pytest.mark.needs("go")
def test_actionlint_accepts_the_snippets(clone):
    # In a repository, actionlint also checks the inputs of its action.
    run("git init --quiet", cwd=clone)
    (clone / ".github/workflows").mkdir(parents=True)
    snippets = [*workflow_snippets(clone), {"steps": yaml.safe_load(published_lines(clone)["GitHub Actions"])}]
    for number, snippet in enumerate(snippets):
        jobs = snippet.get("jobs") or {"test": {"runs-on": "ubuntu-24.04", **snippet}}
        text = yaml.safe_dump({"on": "push", "jobs": jobs}).replace(f"{OWNER.lower()}/ottla@v{VERSION}", "./")
        (clone / f".github/workflows/{number}.yml").write_text(text)
    run(clone / "scripts/check-workflows")


def published_lines(clone):
    """The code in the first table, by the names of its rows."""
    return lines_of_table((clone / "docs/getting-started/install.md").read_text())


def lines_for_built_packages(clone):
    return lines_of_table(
        (clone / "docs/getting-started/install.md").read_text().partition("\n## Build the packages")[2]
    )


def lines_of_table(text):
    table = re.search(r"(?m)(^\|.*\n)+", text)[0]
    return {name: line.replace("\\|", "|") for name, line in re.findall(r"(?m)^\| ([\w ]+).* \| `(.*)` \|$", table)}


def workflow_snippets(clone):
    text = "".join((clone / name).read_text() for name in GUIDES)
    return [yaml.safe_load(block) for block in re.findall(r"(?ms)^```yaml\n((?:steps|jobs):.*?)^```", text)]


@pytest.fixture(autouse=True)
def empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("OTTLA_BINARY", raising=False)


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    """The sources after the preparation of a release."""
    more = "LICENSE NOTICE action.yml scripts/check-workflows crates/tools/src/lib.rs packages/* packages/*/*"
    clone = copy_sources(tmp_path_factory.mktemp("clone"), f"{more} packages/java/src/**/* packages/python/ottla/*")
    result = prepare(clone, f"{VERSION} {FIRST_RELEASE}")
    assert result.returncode == 0, result.stderr
    return clone


@pytest.fixture(scope="module")
def release(clone, tmp_path_factory):
    return Release(clone, tmp_path_factory.mktemp("tools"))


class Release:
    """Runs the workflow's step that packs a release. The programs are already where the compilers would put them."""

    def __init__(self, clone, tools):
        self.clone, self.tools = clone, tools
        self.env = {"PATH": f"{tools}:{os.environ['PATH']}", "MAVEN_OPTS": QUICK_JVM}
        for name in "cargo", "rustc", "rustup":
            write_script(tools / name, "true")
        # test_packages.py checks the licenses.
        write_script(clone / "packages/licenses", 'mkdir "$1" && cp LICENSE "$1"')

        source = f'#include <unistd.h>\nint main(int count, char **args) {{ return execv("{ottla()}", args); }}'
        elf = compile_c(tools / "launcher", source, "-static").read_bytes()
        self.programs = {name: elf[:18] + bytes([number]) + elf[19:] for name, number in MACHINES.items()}
        self.programs["macos"] = mach_o(11, 0)

        upload, steps = JOBS[JOBS["packages"]["needs"]]["steps"][-1]["with"], JOBS["packages"]["steps"]
        [download] = [step["with"] for step in steps if step.get("with", {}).get("name") == upload["name"]]
        [self.command] = [step["run"] for step in steps if step.get("run", "").startswith("scripts/release")]
        paths = {name: f"target/{name}-unknown-linux-gnu/dist/ottla" for name in MACHINES}
        for name, path in (paths | {"macos": Path(download["path"], Path(upload["path"]).name)}).items():
            (clone / path).parent.mkdir(parents=True)
            (clone / path).write_bytes(self.programs[name])

    def packages(self, kind):
        """The folder with the packages of this kind."""
        folder = self.clone / "target" / kind
        if not (folder / "SHA256SUMS").exists():
            run(self.command, "--only", kind, cwd=self.clone, env=self.env | {"OTTLA_PACKAGES": folder})
        return folder

    def github(self):
        """Variables with which curl finds the archives at the address of this release, and nothing else on GitHub."""
        address = f"https://github.com/{OWNER.lower()}/ottla/releases/download/v{VERSION}"
        arguments = f'"${{@/#"{address}"/{self.packages("archive").as_uri()}}}"'
        write_script(self.tools / "curl", f"exec {shutil.which('curl')} --proto =file {arguments}")
        return self.env


@pytest.fixture
def npm(release, tmp_path, enter):
    """Variables with which npm uses a registry that has only the packages of the release."""
    port, folder = free_port(), tmp_path / "registry"
    shutil.copytree(release.packages("npm"), folder)
    for file in list(folder.glob("*.tgz")):
        with tarfile.open(file) as package:
            manifest = json.load(package.extractfile("package/package.json"))
        versions = {VERSION: manifest | {"dist": {"tarball": f"http://127.0.0.1:{port}/{file.name}"}}}
        (folder / manifest["name"]).write_text(json.dumps({"name": manifest["name"], "versions": versions}))
    server = enter(Process("registry")).spawn([sys.executable], "-u -m http.server -b 127.0.0.1 -d", folder, port)
    server.wait_for_log("Serving HTTP")
    settings = {"registry": f"http://127.0.0.1:{port}", "noproxy": "127.0.0.1", "cache": tmp_path / "cache"}
    settings |= {"audit": "false", "update_notifier": "false"}
    return {f"npm_config_{name}": value for name, value in settings.items()}


@pytest.fixture(scope="module")
def installed_jar(release):
    """Puts the jar into Maven's local repository. No real release has its version."""
    line = lines_for_built_packages(release.clone)["Maven"]
    run("sh -c", [line], cwd=release.tools, env={"PACKAGES": release.packages("jar"), "MAVEN_OPTS": QUICK_JVM})


def try_action(clone, env):
    """Runs the script of action.yml, and creates a topic with the broker and the tools that it provides."""
    env = env | {f"GITHUB_{name}": Path(name).absolute() for name in ("PATH", "ENV", "OUTPUT")}
    run(clone / "packages/action/start", env=env | {"RUNNER_TEMP": Path.cwd(), "INPUT_PORT": 0})
    outputs = read_properties(Path("OUTPUT"))
    try:
        tool = Path(Path("PATH").read_text().strip(), "kafka-topics.sh")
        run(tool, "--create --topic orders --bootstrap-server", outputs["bootstrap-servers"])
    finally:
        psutil.Process(int(outputs["pid"])).kill()


def install_with_npm(line, directory, env, check=True):
    Path(directory).mkdir(exist_ok=True)
    Path(directory, "package.json").write_text('{"type": "module"}')
    return run("sh -c", [line], cwd=directory, env=env, check=check)


def python(code, path, check=True, **env):
    return run([sys.executable, "-c", code], env=env | {"PYTHONPATH": path}, check=check, timeout=60)


def java(source, class_path, *platform, **options):
    """Runs a class, on this platform or with the given `os.name` and `os.arch`."""
    Path("Main.java").write_text(source)
    properties = [f"-Dos.{name}={value}" for name, value in zip(("name", "arch"), platform)]
    return run("java", QUICK_JVM, properties, ["--class-path", class_path], "Main.java", timeout=120, **options)


def compile_c(output, source, options):
    run("cc -x c - -x none", options, "-o", Path(output), input=source)
    return Path(output)


def mach_o(major, minor):
    """The start of a program for Apple silicon, with a UUID and the oldest version of macOS that it runs on."""
    commands = struct.pack("<II16x6I", 0x1B, 24, 0x32, 24, 1, major << 16 | minor << 8, 15 << 16, 0)
    return struct.pack("<8I", 0xFEEDFACF, 0x0100000C, 0, 2, 2, len(commands), 0, 0) + commands


def write_script(path, commands):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/usr/bin/env bash\n{commands}\n")
    path.chmod(0o755)
