"""Installs the packages as users would, and runs their own tests and the recipes in docs/testing/.

There are three builds: `libraries` has only those for tests, `packed` has all packages around the program under test,
and `release` has all packages around static programs for x86-64 and ARM.
"""

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import zipfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest
import requests

from harness import COMPAT, ROOT, Node, free_port, ottla, run
from harness.prerequisites import JDK_17, path_with
from harness.settings import read_properties
from support import require, slow, switching
from support.licenses import assert_has_licenses

SOURCES = ROOT / "packages"
MACHINE = platform.machine()
GUIDES = "".join(guide.read_text() for guide in sorted(ROOT.glob("docs/testing/*.md")))
RECIPES = dict(re.findall(r"(?ms)^```\w+ file=(\S+)\n(.*?)^```", GUIDES))
# These JVMs live for seconds, so their optimizing compiler is not worth its cost.
JVM_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
# Finds the name of the test and of the group in what the npm package prints about a slow rebalance.
SLOW_REBALANCE = r"had to wait(?: during (.*))?:\n.*still waiting for a member group=(\w+) .*\n.*\n.*disconnect every"

# Building a release for two machines can take hours.
pytestmark = [pytest.mark.needs("javac", "mvn", "npm"), pytest.mark.timeout(3 * 3600)]
all_builds = pytest.mark.parametrize("packages", ["libraries", slow("packed"), slow("release")], indirect=True)
full_builds = pytest.mark.parametrize("packages", [slow("packed"), slow("release")], indirect=True)
arm_build = pytest.mark.parametrize("packages", [slow("release")], indirect=True)


@all_builds
def test_wheel_passes_its_tests_and_recipes(packages):
    install_python(find(packages, f"*_{MACHINE}.whl"))
    run("venv/bin/python -m pytest -q tests", write_recipes(".py"), timeout=300)


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_pytest_project_passes_after_the_guide_replaces_its_containers(packages):
    install_python(find(packages, "*.whl"), "confluent-kafka[schemaregistry]")
    for conftest, tests in ("conftest.py", "::test_order_is_stored"), ("registry/conftest.py", ""):
        _, after = switching.sides(switching.DIFFS[conftest])
        Path("conftest.py").write_text(after)
        run(f"venv/bin/pytest tests/switched.py{tests}", timeout=120)


@pytest.mark.needs("python-3.11")
@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
@pytest.mark.parametrize("version", ["7.0", slow("8.0")])
def test_wheel_works_on_python_3_11_with_an_old_pytest(packages, version, monkeypatch):
    monkeypatch.setenv("PATH", path_with("python-3.11"))
    run("python3 -m venv venv")
    run(f"venv/bin/pip install pytest~={version}.0 kafka-python", find(packages, "*.whl"))
    output = run("venv/bin/pytest", shutil.copy(SOURCES / "python/tests/test_orders.py", "."), timeout=300).stdout
    assert re.search(rf"Python 3\.11\.\d+, pytest-{version}", output)


@pytest.mark.needs("node-22")
@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
def test_npm_package_works_on_node_22(packages, monkeypatch):
    monkeypatch.setenv("PATH", path_with("node-22"))
    monkeypatch.setenv("npm_config_engine_strict", "true")
    assert run("node --version").stdout.startswith("v22.")
    install_npm(packages)
    run("node --test --test-reporter spec", write_recipes(".test.js"), timeout=300)
    run("node tests/lifecycle.js", timeout=60)


@all_builds
def test_npm_package_passes_its_tests_and_recipes(packages):
    install_npm(packages)
    run("node --test --test-reporter spec", *Path("tests").glob("*.test.js"), write_recipes(".test.js"), timeout=300)
    run("node tests/lifecycle.js", timeout=60)


@all_builds
def test_jar_passes_its_tests_and_recipes(packages):
    shutil.copytree(SOURCES / "java/example", ".", dirs_exist_ok=True)
    write_recipes(".java", "src/test/java")
    output = maven_with_jar(packages)
    assert re.search("Chaos has injected.*-Dottla.chaos=7", output)
    assert re.search(r"Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0\n", output)


@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
def test_jar_runs_on_java_17_without_other_libraries(packages):
    start_from_jar(find(packages, "*.jar"), jdk=jdk_17())


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_jar_unpacks_each_build_once_and_replaces_a_damaged_file(packages):
    jar = find(packages, "*.jar")
    with ThreadPoolExecutor() as parallel:
        list(parallel.map(start_from_jar, [jar] * 3))
    binary = find(Path("tmp"), "*/ottla-*")
    content, written = binary.read_bytes(), binary.stat().st_mtime_ns
    start_from_jar(jar)
    assert binary.stat().st_mtime_ns == written

    binary.chmod(0o700)
    binary.write_bytes(content.replace(b"exec", b"exit"))
    binary.with_name("partial").write_text("left by a killed JVM")
    start_from_jar(jar)
    assert {file.name for file in Path("tmp").glob("*/*")} == {binary.name, "lock"}

    # This build has the same version and size.
    with zipfile.ZipFile(jar) as original, zipfile.ZipFile("other.jar", "w") as other:
        for name in original.namelist():
            other.writestr(name, original.read(name).replace(content, content[:-1] + b" "))
    start_from_jar(Path("other.jar"))
    assert {file.read_bytes() for file in Path("tmp").glob("*/ottla-*")} == {content, content[:-1] + b" "}


@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
def test_jar_avoids_directories_that_other_users_control(packages):
    shared, link, foreign = (Path(f"tmp/ottla-junit-{os.getuid()}-{number}") for number in range(3))
    shared.mkdir(parents=True)
    shared.chmod(0o777)
    Path("target").mkdir(0o700)
    link.symlink_to("../target")
    if os.getuid() == 0:
        foreign.mkdir(0o700)
        os.chown(foreign, 12345, 12345)
    start_from_jar(find(packages, "*.jar"))
    directory = find(Path("tmp"), "*/ottla-*").parent
    assert directory not in (shared, link)
    assert (directory.stat().st_uid, directory.stat().st_mode & 0o777) == (os.getuid(), 0o700)


@pytest.mark.needs("user-namespaces")
@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
def test_jar_explains_a_temporary_directory_that_allows_no_executables(packages):
    script = 'mount -t tmpfs -o noexec tmpfs tmp && ! "$@" 2>&1'
    result = start_from_jar(find(packages, "*.jar"), within=["unshare", "-rm", "sh", "-c", script, "sh"])
    assert re.search("Permission denied.*java.io.tmpdir.*-Dottla.binary", result.stdout)


@pytest.mark.needs("ip", "user-namespaces")
@pytest.mark.parametrize("packages", ["libraries"], indirect=True)
def test_jar_gives_the_loopback_address_for_a_listener_on_all_interfaces(packages):
    Path("Wildcard.java").write_text("""class Wildcard { public static void main(String[] args) {
        for (String host : new String[] {"", "0.0.0.0"}) {
            var settings = java.util.Map.of(
                "listeners", "PLAINTEXT://" + host + ":9092", "advertised.listeners", "PLAINTEXT://localhost:9092");
            try (var broker = ottla.junit.OttlaBroker.start(settings)) {
                System.out.println(broker.bootstrapServers());
            }
        }}}""")
    private_network = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && "$@"', "sh"]
    result = start_from_jar(find(packages, "*.jar"), source="Wildcard.java", within=private_network)
    assert result.stdout.split() == ["127.0.0.1:9092"] * 2


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_jar_prints_each_slow_rebalance_of_a_passing_test_once(packages):
    shutil.copytree(SOURCES / "java/example", ".", dirs_exist_ok=True)
    output = maven_with_jar(packages, "-Dtest=SlowRebalanceCases$With*")
    warning = r"slow during example.SlowRebalanceCases\$(\S+):\n.*still waiting for a member group=(\S+)"
    assert sorted(re.findall(warning, output)) == [
        ("WithAnnotation", "before-all"),
        ("WithExtension.waits", "extension"),
        ("WithExtension.waitsOnItsOwnBroker", "own"),
        ("WithSpring", "startup"),
        ("WithSpring.waits", "spring"),
    ]
    assert output.count("setLeaveGroupOnClose(true)") == 5
    assert "broker.heartbeat.interval.ms" not in output


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_jar_prints_a_slow_rebalance_of_a_broker_that_is_never_closed(packages):
    shutil.copytree(SOURCES / "java/example", ".", dirs_exist_ok=True)
    output = maven_with_jar(packages, "-Dtest=SlowRebalanceCases$Unattended")
    assert re.findall(r"was slow:\n.*still waiting for a member group=(\S+)", output) == ["unattended"]


@pytest.mark.slow
def test_reference_passes_the_tests_with_embedded_kafka(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    copy_spring_project(without=["*WordCountTest.java", "*Cases.java"])
    assert "Tests run: 13, Failures: 0, Errors: 0, Skipped: 0\n" in maven("test", [f"-DargLine={JVM_OPTIONS}"])


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize(("boot", "java"), [("3.2.12", 17), ("3.5.7", 25), ("4.2.1", 17), ("4.2.1", 25)])
def test_tests_with_embedded_kafka_pass_after_the_guides_changes(packages, monkeypatch, boot, java):
    if java == 17:
        monkeypatch.setenv("JAVA_HOME", str(jdk_17()))
    switch_spring_project(boot)
    output = maven_with_jar(packages)
    assert "Tests run: 17, Failures: 0, Errors: 0, Skipped: 0\n" in output
    assert "kafka.server" not in output


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("boot", ["2.7.18", "3.2.12", "3.5.7", "4.2.1"])
def test_without_a_binary_kafka_runs_instead_and_tests_that_need_ottla_are_skipped(packages, monkeypatch, boot):
    pretended = "-Dos.name=Windows"
    if not boot.startswith("4."):
        # Older versions of Kafka need an older Java, which cannot open sockets under another system's name.
        monkeypatch.setenv("JAVA_HOME", str(jdk_17()))
        pretended = "-Dos.arch=riscv64"
    switch_spring_project(boot)
    tests = "-Dtest=OrdersTest,GetBrokerTest,ContextsTest#ports*,AclCases,NeedsOttlaCases$*"
    output = maven_with_jar(packages, [tests, f"-DargLine={JVM_OPTIONS} {pretended}"])
    assert output.count("so @EmbeddedOttla starts Spring's embedded Kafka") == 1
    cases = [case for file in Path("target").glob("*/TEST-*.xml") for case in ElementTree.parse(file).iter("testcase")]
    passed = Counter(re.match(r"\w*", case.get("name"))[0] for case in cases if case.find("skipped") is None)
    assert passed["runs"] == 2 and passed["theListenerAndAConsumerGetAnOrder"] == 1
    assert passed["theBrokerHasAnAuthorizer"] == 1
    reasons = [ElementTree.tostring(skip, "unicode") for case in cases for skip in case.iter("skipped")]
    assert reasons and all("no Ottla binary for" in reason for reason in reasons)


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_state_of_kafka_streams_outlives_a_clear(packages):
    copy_spring_project()
    add_jar_to_spring_project()
    output = maven_with_jar(packages, "-Dtest=*WordCountTest -Dmaven.test.failure.ignore")
    assert "Tests run: 4, Failures: 2, Errors: 0" in output and output.count("but was: 2L") >= 2


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_annotation_works_with_spring_boot_2(packages):
    switch_spring_project("2.7.18", without=["*WordCountTest.java"])
    assert "Tests run: 13, Failures: 0, Errors: 0, Skipped: 0\n" in maven_with_jar(packages)


@pytest.mark.parametrize("file", ["python/ottla/_log.py", "npm/log.js", "java/src/main/java/ottla/junit/Excerpt.java"])
def test_reports_leave_out_the_same_routine_errors_as_the_log(file):
    def names(path, pattern):
        listed = re.search(r"(?s)ROUTINE_ERRORS\b[^=]*=(.*?)\n\n", path.read_text())[1]
        return {name.replace("_", "").upper() for name in re.findall(pattern, listed)}

    of_broker = names(ROOT / "crates/node/src/session/request_log.rs", r"ErrorCode::(\w+)")
    assert of_broker and names(SOURCES / file, r"[A-Z]+_[A-Z_]+") == of_broker


@pytest.mark.needs("curl", "kcat")
def test_curl_recipe_duplicates_a_record():
    flags = RECIPES["start.sh"].removeprefix("ottla").replace("9092", "$port").replace("9099", "$second_port")
    with Node(flags=flags) as broker:
        script = RECIPES["curl.sh"].replace(":9092", f":{broker.port}").replace(":9099", f":{broker.second_port}")
        assert "}\none\none\n{" in run("sh -ec", [script], timeout=60).stdout


@full_builds
def test_checksums_match(packages):
    run("sha256sum --check SHA256SUMS", cwd=packages)


@full_builds
@pytest.mark.parametrize(
    ("pattern", "unpack", "directory"),
    [
        ("*.tar.gz", "tar -xf", "ottla-*"),
        ("*.deb", "sh -c 'dpkg-deb --extract \"$0\" .'", "usr/share/doc/ottla"),
        ("*.whl", "jar -xf", "*.dist-info/licenses"),
        ("*.tgz", "tar -xf", "package"),
        ("*.jar", "jar -xf", "META-INF"),
    ],
    ids=["archive", "deb", "wheel", "npm", "jar"],
)
def test_each_package_has_the_licenses_of_its_program(packages, pattern, unpack, directory):
    files = list(packages.glob(pattern))
    assert files
    for file in files:
        root = Path(file.name)
        root.mkdir()
        run(unpack, file, cwd=root)
        assert_has_licenses(find(root, directory))


@pytest.mark.slow
def test_release_builds_a_wheel_without_maven(tmp_path):
    write_launcher(tmp_path / "mvn", "false")
    env = {"OTTLA_PACKAGES": tmp_path / "packages", "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    assert "Packing the wheel" in run(ROOT / "scripts/release", "--only wheel --binary /bin/true", env=env).stderr
    assert {file.suffix for file in tmp_path.glob("packages/ottla*")} == {".whl"}


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_mypy_accepts_the_wheel(packages):
    install_python(find(packages, f"*_{MACHINE}.whl"), "mypy")
    run("venv/bin/mypy --package ottla")
    run("venv/bin/mypy --strict tests/typed.py")


@full_builds
def test_npm_package_works_with_jest_and_typescript(packages):
    install_npm(packages, "jest@30 typescript@7")
    config = {"preset": "ottla", "globals": {"ottla": {"topics": ["orders:2"], "schemaRegistry": True}}}
    run("node_modules/.bin/jest --rootDir tests/jest --config", [json.dumps(config)], timeout=120)
    run("node_modules/.bin/tsc --noEmit --strict --target es2022 --module node16 tests/types.ts")


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("version", [29, 30])
def test_jest_shows_what_happened_during_a_failed_test_and_the_state_of_its_wait(packages, version):
    install_npm(packages, f"jest@{version}")
    config = {"testRegex": "failures.js", "globals": {"ottla": {"broker.heartbeat.interval.ms": 5000}}}
    mistake = "CreatePartitions: UNKNOWN_TOPIC_OR_PARTITION topics=missing client_id=shop"
    injected = "Produce: NOT_LEADER_OR_FOLLOWER (injected) topics=mine client_id=shop"
    for preset in {}, {"preset": "ottla"}:
        command = "node_modules/.bin/jest --json --rootDir tests/jest --config"
        result = run(command, [json.dumps(config | preset)], check=False, timeout=120)
        tests = json.loads(result.stdout)["testResults"][0]["assertionResults"]
        failed = {test["title"]: "".join(test["failureMessages"]) for test in tests if test["status"] != "passed"}
        assert list(failed) == ["shared", "own", "default timeout", "own timeout"]
        assert re.search("(?s)during startup.*heartbeat.interval.ms.*during this test.*800000000", failed["shared"])
        assert "800000000" in result.stderr
        assert not re.search("700000000|earlier-|Controller elected|Request failed|shutting down", result.stderr)
        assert re.findall(r"Topic created topic=(\S+)", failed["shared"]) == ["mine"]
        assert re.findall(r"(?m)^\d+ x .*", failed["shared"]) == [f"2 x {mistake}", f"1 x {injected}"]
        assert 0 < failed["own"].count("Topic created") <= 50 and f"1 x {mistake}" in failed["own"]
        assert re.findall(r"request of (\d+)", failed["own"]) == [str(900_000_000 + n) for n in range(10, 30)]
        assert "biling" in failed["default timeout"] and "shiping" in failed["own timeout"]
        assert ("Exceeded timeout" in result.stderr) == (version == 29)


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("version", [29, 30])
def test_parallel_tests_of_jest_keep_their_records(packages, version):
    install_npm(packages, f"jest@{version}")
    shutil.copy("tests/jest/worker.js", "tests/jest/second-worker.js")

    def jest(**config):
        command = "node_modules/.bin/jest --no-cache --maxWorkers 2 --rootDir tests/jest --config"
        return run(command, [json.dumps(config)], check=False, timeout=120).stderr

    assert "Tests:       2 passed, 2 total" in jest(preset="ottla", testRegex="worker.js")
    assert "add 'ottla/jest-worker.js'" in jest(globalSetup="ottla/jest-setup.js", testRegex="worker.js")
    for preset in {}, {"preset": "ottla"}:
        assert "Tests:       4 passed, 4 total" in jest(testRegex="concurrent.js", **preset)


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("version", [29, 30])
def test_jest_prints_the_slow_rebalance_of_a_passing_test_once(packages, version):
    install_npm(packages, f"jest@{version}")
    options = {"topics": ["orders"], "broker.heartbeat.interval.ms": 5000}
    config = {"testRegex": "slow.js", "silent": True, "globals": {"ottla": options}}
    for preset in {}, {"preset": "ottla"}:
        output = run("node_modules/.bin/jest --rootDir tests/jest --config", [json.dumps(config | preset)], timeout=300)
        expected = [("tests/jest/slow.js > shop > shared", "billing"), ("tests/jest/slow.js > own", "shipping")]
        assert re.findall(SLOW_REBALANCE, output.stderr) == expected and output.stderr.count("WARN") == 2


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("end", ["await broker.stop()", ""], ids=["stopped", "left running"])
def test_node_prints_a_slow_rebalance_with_any_runner(packages, end):
    install_npm(packages)
    Path("slow.test.mjs").write_text(f"""import {{ test }} from 'node:test'
        import {{ start }} from 'ottla'
        import slowRebalance from './tests/slow-rebalance.js'
        const broker = await start({{ topics: ['orders'] }})
        test('slow', async () => {{ await slowRebalance(broker, 'billing'); {end} }})""")
    output = run("node --test --test-reporter spec slow.test.mjs", timeout=120).stdout
    assert re.findall(SLOW_REBALANCE, output) == [("", "billing")]


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
@pytest.mark.parametrize("module_type", ["module", "commonjs"])
def test_vitest_passes_the_snippets(packages, module_type):
    install_npm(packages, "vitest@5 typescript@7 @types/node@26")
    run(f"npm pkg set type={module_type}")
    sources = [*write_recipes(".mts"), *write_recipes(".test.ts")]
    run("node_modules/.bin/tsc --noEmit --strict --skipLibCheck --module nodenext --types node", sources)
    # On a shared broker, the two files would join the same group and delete each other's records.
    shutil.copy("billing.test.ts", "second-billing.test.ts")
    for pool in "forks", "threads":
        assert "Tests  4 passed (4)" in vitest(f"--maxWorkers 2 --pool {pool} billing").stdout

    edit(Path("vitest.config.mts"), "setupFiles: .*", "globalSetup: './global-setup.mts',")
    assert "Tests  2 passed (2)" in vitest("second-billing").stdout
    assert "Tests  3 passed (3)" in vitest("concurrent").stdout


@pytest.mark.parametrize("packages", [slow("libraries")], indirect=True)
def test_vitest_explains_failed_and_slow_tests(packages):
    install_npm(packages, "vitest@5")
    write_recipes(".mts")
    result = vitest("reports")
    assert "Tests  2 failed | 4 passed (6)" in result.stdout
    passing, failures = result.stderr.split("Failed Tests")
    assert re.findall(SLOW_REBALANCE, passing) == [("tests/vitest/reports.test.mjs > shop > slow", "billing")]
    assert passing.count("WARN") == 1
    assert re.findall(r"Topic created topic=([a-z]+)", failures) == ["mine"]
    mistake = "CreatePartitions: UNKNOWN_TOPIC_OR_PARTITION topics=missing client_id=shop"
    assert re.findall(r"(?m)^\d+ x .*", failures) == [f"1 x {mistake}"]
    assert re.search("(?s)on purpose.*during startup.*heartbeat.interval.ms.*A wait has not finished.*biling", failures)


@full_builds
def test_deb_and_archive_have_every_tool_under_kafkas_name(packages):
    architecture = run("dpkg --print-architecture").stdout.strip()
    run("dpkg-deb --extract", find(packages, f"*_{architecture}.deb"), "deb")
    run("deb/usr/bin/ottla --version")
    if shutil.which("man"):
        assert "single node" in run("man -l deb/usr/share/man/man1/ottla.1.gz").stdout
    run("tar --strip-components 1 -xf", find(packages, f"*-Linux-{MACHINE}.tar.gz"))

    def help_of(command):
        return run(command, "--help", check=False, stderr=subprocess.STDOUT).stdout

    sections = "".join(re.findall(r" commands:\n(?:.+\n)+", help_of("./ottla")))
    tools = set(re.findall(r"(?m)^  ([a-z0-9-]+) ", sections))
    assert "topics" in tools
    ours = {
        "balance",
        "clients",
        "completions",
        "decommission",
        "doctor",
        "help",
        "mirror",
        "partitions",
        "restore",
        "search",
    }
    for tool in tools - ours:
        for link in f"deb/usr/bin/kafka-{tool}.sh", f"./kafka-{tool}.sh", f"./kafka-{tool}":
            assert help_of(link) == help_of(f"./ottla kafka-{tool}")


@full_builds
def test_action_starts_a_broker_with_its_inputs(packages, request):
    properties = "num.partitions=3\nauto.create.topics.enable=false"
    result = action(packages, PROPERTIES=properties, TOPICS="one:2\ntwo\n", TEST_CONTROLS=0, CHAOS=7, SCHEMA_REGISTRY=0)
    assert result.returncode == 0
    outputs = read_properties(Path("OUTPUT"))
    request.addfinalizer(psutil.Process(int(outputs["pid"])).kill)
    env = read_properties(Path("ENV"))
    tool = Path(Path("PATH").read_text().strip(), "kafka-topics.sh")
    topic = f"--bootstrap-server {env['KAFKA_BOOTSTRAP_SERVERS']} --topic orders"
    run(tool, topic, "--create")
    assert "PartitionCount: 3" in run(tool, topic, "--describe").stdout
    assert requests.get(f"{env['OTTLA_CONTROLS_URL']}/chaos").json()["seed"] == 7
    for name in "one", "two":
        assert f'"topic":"{name}"' in requests.get(f"{env['OTTLA_CONTROLS_URL']}/topics/{name}").text
    assert outputs["schema-registry-url"] == env["SCHEMA_REGISTRY_URL"]
    assert requests.get(f"{env['SCHEMA_REGISTRY_URL']}/subjects").json() == []


@full_builds
def test_action_reports_a_wrong_setting_and_a_damaged_download(packages):
    assert re.match("(?s)::error.*Invalid value many", action(packages, PROPERTIES="num.partitions=many").stdout)
    shutil.copy(packages / "SHA256SUMS", ".")
    for archive in packages.glob("*.tar.gz"):
        Path(archive.name).write_text("damaged")
    assert re.search("::error.*checksum", action(Path.cwd()).stdout)


@arm_build
@pytest.mark.needs("user-namespaces")
def test_wheel_works_on_arm_without_name_service_modules(packages):
    install_python()
    options = "--target . --platform manylinux2014_aarch64 --only-binary :all: --no-deps --no-index"
    run("venv/bin/pip install ottla", options, "--find-links", packages)
    emulate("ottla/ottla")
    run("venv/bin/python -m pytest -q tests/test_orders.py", timeout=120)
    # Those modules are built for the system's C library, so a static program must not load any.
    Path("nsswitch.conf").write_text("hosts: nowhere\n")
    Path("start.py").write_text("import ottla; ottla.Broker(listeners='PLAINTEXT://localhost:0').stop()")
    script = "mount --bind nsswitch.conf /etc/nsswitch.conf && venv/bin/python start.py"
    run("unshare --map-root-user --mount sh -c", [script])


@arm_build
def test_npm_package_works_on_arm(packages, monkeypatch):
    monkeypatch.setenv("npm_config_cpu", "arm64")
    install_npm(packages)
    emulate("node_modules/ottla-linux-arm64/ottla")
    run("node --eval", ["Object.defineProperty(process, 'arch', { value: 'arm64' }); require('./tests/lifecycle.js')"])


@arm_build
def test_deb_and_jar_have_the_program_for_arm(packages):
    deb = find(packages, "*_arm64.deb")
    assert run("dpkg-deb --field", deb, "Architecture").stdout == "arm64\n"
    run("dpkg-deb --extract", deb, "deb")
    run("qemu-aarch64-static deb/usr/bin/ottla --version")
    run("jar --extract --file", find(packages, "*.jar"))
    run("cmp ottla/junit/ottla-Linux-aarch64 deb/usr/bin/ottla")


@pytest.fixture
def packages(request, tmp_path, monkeypatch):
    """The directory with the packages of a build. The test runs in an empty one."""
    directory = request.getfixturevalue(request.param)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("OTTLA_CHAOS", raising=False)
    # The packages must use the program that they contain.
    monkeypatch.delenv("OTTLA", raising=False)
    monkeypatch.delenv("OTTLA_BINARY", raising=False)
    return directory


@pytest.fixture(scope="module")
def libraries(tmp_path_factory):
    """Compressing a debug build three times takes most of a minute, so these contain a script that starts it."""
    output = tmp_path_factory.mktemp("libraries")
    script = write_launcher(output / "ottla", f'"{ottla()}"')
    run([sys.executable], SOURCES / "python/wheel.py", script, "0.0.0", MACHINE, output)
    run("install -D", script, output / f"npm/linux-{run('node --print process.arch').stdout.strip()}")
    run(SOURCES / "npm/pack", output / "npm", "0.0.0", output, ROOT / "NOTICE")
    java = shutil.copytree(SOURCES / "java", output / "java", ignore=shutil.ignore_patterns("target"))
    run("install -D", script, java / f"src/main/resources/ottla/junit/ottla-Linux-{MACHINE}")
    maven("package -f", java)
    shutil.copy(find(java, "target/*.jar"), output)
    shutil.copy(java / "pom.xml", output / "ottla-junit-0.0.0.pom")
    return output


@pytest.fixture(scope="module")
def packed(tmp_path_factory):
    require("dpkg-deb", "curl")
    env = {"OTTLA_PACKAGES": tmp_path_factory.mktemp("packed"), "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    run(ROOT / "scripts/release", "--binary", ottla(), env=env)
    return env["OTTLA_PACKAGES"]


@pytest.fixture(scope="module")
def release(pytestconfig):
    require("dpkg-deb", "curl", "qemu-aarch64-static")
    if pytestconfig.option.packages:
        return pytestconfig.option.packages.resolve()
    require("aarch64-linux-gnu-gcc")
    run("nice", ROOT / "scripts/release", env={"CARGO_PROFILE_DIST_LTO": "off", "CARGO_PROFILE_DIST_CODEGEN_UNITS": 16})
    return ROOT / "target/packages"


def find(directory, pattern):
    [path] = directory.glob(pattern)
    return path


def write_recipes(suffix, directory="."):
    files = [Path(directory, name) for name in RECIPES if name.endswith(suffix)]
    assert files
    for file in files:
        file.write_text(RECIPES[file.name])
    return files


def install_python(*wheels):
    clients = [f"-r{COMPAT}/clients/{name}/requirements.txt" for name in ("kafka-python", "confluent-kafka-python")]
    run("python3 -m venv venv")
    run("venv/bin/pip install pytest pytest-timeout pytest-xdist pytest-run-parallel", clients, wheels)
    shutil.copytree(SOURCES / "python/tests", "tests")


def install_npm(packages, tools=""):
    options = "--prefix . --no-audit --no-fund --ignore-scripts --prefer-offline"
    run("npm install --save-optional", list(packages.glob("ottla-*-*.tgz")), options)
    run("npm install --save-dev kafkajs@2.2.4", find(packages, "ottla-[0-9]*.tgz"), tools, options)
    shutil.copytree(SOURCES / "npm/tests", "tests")


def vitest(options):
    return run("node_modules/.bin/vitest run", options, env={"NO_COLOR": 1}, check=False, timeout=300)


def jdk_17():
    require("jdk-17")
    return min(Path("/").glob(JDK_17)).parents[1]


def start_from_jar(jar, jdk=None, source=SOURCES / "java/example/Standalone.java", within=()):
    """Compiles and runs a program that has only the jar, no home directory, and `tmp` for temporary files."""
    Path("tmp").mkdir(exist_ok=True)
    java = jdk / "bin/java" if jdk else "java"
    options = f"{JVM_OPTIONS} -Djava.io.tmpdir=tmp -Duser.home=/nonexistent --class-path"
    return run(list(within), java, options, jar, source, timeout=120)


def maven(*args):
    return run("mvn -B", *args, env={"MAVEN_OPTS": JVM_OPTIONS}, stderr=subprocess.STDOUT).stdout


def maven_with_jar(packages, *args):
    """Runs the tests of a project whose pom takes the jar's coordinates from two properties."""
    # With a group of its own, other projects on this machine never get this jar in place of a release.
    pom = re.sub("<groupId>.*<", "<groupId>ottla.tested<", find(packages, "*.pom").read_text(), count=1)
    Path("tested.pom").write_text(pom)
    jar = find(packages, "*.jar")
    options = [f"-Dfile={jar}", f"-Dottla.version={jar.stem.removeprefix('ottla-junit-')}", f"-DargLine={JVM_OPTIONS}"]
    # Spring Boot 2.7 chooses a release of this plugin that Maven 3.10 cannot run.
    options += ["-Dmaven-install-plugin.version=3.2.0"]
    return maven("install:install-file test -DpomFile=tested.pom -Dottla.group=ottla.tested", options, *args)


def copy_spring_project(boot="3.5.7", without=()):
    shutil.copytree(COMPAT / "clients/embedded-kafka", ".", dirs_exist_ok=True, ignore=shutil.ignore_patterns(*without))
    edit(Path("pom.xml"), "3.5.7", boot)
    if boot.startswith("4."):
        edit(
            Path("pom.xml"), "kafka</groupId><artifactId>spring-kafka<", "boot</groupId><artifactId>spring-boot-kafka<"
        )
    port = free_port(4)
    for file in Path("src/test").rglob("ContextsTest.java"):
        edit(file, r"\b909([2-5])\b", lambda match: str(port + int(match[1]) - 2))


def switch_spring_project(boot, without=()):
    copy_spring_project(boot, without)
    add_jar_to_spring_project()
    for file in Path("src/test/java/shop").iterdir():
        if file.name in switching.DIFFS:
            switching.change(file)
        else:
            edit(file, "org.springframework.kafka.test.context.EmbeddedKafka;", "ottla.junit.EmbeddedOttla;")
            edit(file, "@EmbeddedKafka", "@EmbeddedOttla")


def add_jar_to_spring_project():
    switching.change(Path("pom.xml"))
    tested = r"<groupId>${ottla.group}\1<version>${ottla.version}<"
    edit(Path("pom.xml"), "<groupId>[^<]*(</groupId><artifactId>ottla-junit</artifactId>)<version>[^<]*<", tested)


def edit(file, pattern, replacement):
    file.write_text(re.sub(pattern, replacement, file.read_text()))


def action(downloads, **inputs):
    """Runs the script of action.yml with the variables that GitHub would set."""
    env = {f"GITHUB_{name}": Path(name).absolute() for name in ("PATH", "ENV", "OUTPUT")}
    env |= {f"INPUT_{name}": value for name, value in dict(inputs, PORT=0, DOWNLOAD_URL=downloads.as_uri()).items()}
    return run(SOURCES / "action/start", env=env | {"RUNNER_TEMP": os.getcwd()}, check=False)


def write_launcher(path, command):
    path.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    path.chmod(0o755)
    return path


def emulate(program):
    """Replaces a program for ARM by a script that runs it in the emulator."""
    moved = Path(program).rename(f"{program}.arm").absolute()
    write_launcher(Path(program), f'qemu-aarch64-static "{moved}"')
