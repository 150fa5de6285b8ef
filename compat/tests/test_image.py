"""The container image works in the ways in which users start other Kafka images. This needs no container engine."""

import contextlib
import dataclasses
import re
import shutil
import socket
from pathlib import Path

import psutil
import pytest
import requests
import yaml
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from harness import ROOT, Proxy, run, wait_until
from support import slow
from support.containers import DOCKERFILE, Container, connect, default_command
from support.licenses import assert_has_licenses

pytestmark = [pytest.mark.isolated, pytest.mark.needs("bash-static", "busybox", "openssl")]

CASES = yaml.safe_load(Path(__file__).with_name("image.yaml").read_text())
REDPANDA_READY = CASES["shared"]["redpanda_ready"]
BITNAMI = CASES["shared"]["bitnami"]
CONFLUENT = CASES["starts"]["confluentinc/cp-kafka in a compose file"]["environment"]
VOLUME = "/var/lib/kafka/data"


@dataclasses.dataclass
class Start:
    """One way to start the image.

    A test module such as Testcontainers starts the container with a shell that waits for a script. It learns which port
    of the host leads to the broker, copies the script in, and waits for a log line. In scripts and files, `{port}` is
    that port, and `{ip}` the container's address.
    """

    target: str = "apache"  # of the Dockerfile
    environment: dict | None = None
    user: int = 1000
    port: int = 9092  # the container's port that is published
    command: list | None = None  # replaces the entry point, or the usual wait for the script
    arguments: list | None = None  # for the entry point
    script_path: str = ""
    script: str = ""
    user_writes_script: bool = False  # instead of the module copying it
    files: dict = dataclasses.field(default_factory=dict)  # mounted or copied before the start
    late_files: dict = dataclasses.field(default_factory=dict)  # copied once `rpk` runs
    ready: str = "Transitioning from RECOVERY to RUNNING"
    after_start: str = ""  # a command that tells the broker its published port
    health_check: str = ""
    client: dict = dataclasses.field(default_factory=dict)  # settings for a secure listener; the broker gets a key
    users: dict | None = None  # with their passwords, to create with Redpanda's admin API
    admin_tls: bool = False
    registries: tuple = ()  # URLs that must all serve the same schema registry
    registry_login: str = ""  # USER:PASSWORD, if the registry must demand it
    volume: str = ""  # must be formatted in the end
    restart: bool = False
    quick: bool = False  # runs without --all


@pytest.mark.parametrize("name", [name if "quick" in case else slow(name) for name, case in CASES["starts"].items()])
def test_image_serves_clients_when_started_like(name, monkeypatch):
    start = Start(**CASES["starts"][name])
    container = Container(name, start.environment, start.target, start.user)
    # Without a script or a command, a container cannot learn of another port.
    port = Proxy(start.port).port if start.script or start.after_start else start.port
    client = client_config(port) | start.client
    if start.client:
        client["ssl.ca.location"] = create_key_store(container)
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", client["ssl.ca.location"])
    boot(container, start, port)
    if start.users:
        assert_admin_api_manages_users(start, client)
        assert "LoginModule" not in run("ps -eww -o args").stdout + container.log(), "the node's password is visible"
    assert_serves(client)
    # Other addresses would also work here, but not from outside a real container.
    brokers = AdminClient(client).list_topics(timeout=30).brokers.values()
    assert [(broker.host, broker.port) for broker in brokers] in ([("localhost", port)], [("127.0.0.1", port)])
    if start.registries:
        url = f"{start.registries[0]}/subjects/first-value/versions"
        assert http("POST", url, start.registry_login, schema='"string"').status_code == 200
    assert_registries_have_schema(start)
    if start.restart:
        container.stop()
        # A shell may leave the broker running. A real engine would kill it too.
        container.kill_group()
        container.start(start.ready)
        assert_has_record(client, "after-restart")
        assert_registries_have_schema(start)
    assert not start.volume or container.path(f"{start.volume}/meta.properties").exists()
    if start.ready == REDPANDA_READY:
        url = "https://localhost:9644" if start.admin_tls else "http://localhost:9644"
        paths = "/", "/v1/status/ready", "/v1/brokers", "/v1/cluster/health_overview"
        assert [http("GET", url + path).status_code for path in paths] == [404, 200, 200, 200]
        from_web_page = requests.post(f"{url}/v1/security/users", headers={"Origin": "http://evil.test"}, timeout=30)
        assert (from_web_page.status_code, from_web_page.text) == (403, "Web pages may not use the admin API\n")


def test_users_and_schemas_are_refused_to_foreign_hosts_when_started_like_redpanda():
    start = Start(target="redpanda", arguments=["redpanda", "start"], ready=REDPANDA_READY)
    boot(Container("redpanda", {"KAFKA_OTTLA_HTTP_ALLOWED_HOSTS": "own.example"}, start.target), start, start.port)
    for url in "http://localhost:9644/v1/security/users", "http://localhost:8081/subjects":
        for host, status in ("evil.test", 403), ("own.example", 200), ("redpanda:9644", 200):
            response = requests.get(url, headers={"Host": host}, timeout=30)
            assert response.status_code == status, (url, host)
            assert response.ok or "KAFKA_OTTLA_HTTP_ALLOWED_HOSTS" in response.json()["message"]


def test_health_checks_succeed():
    container = Container().start()
    for check in CASES["health_checks"]:
        assert re.search(check.get("prints", ""), container.shell(check["run"])), check["run"]
    # The last command is kafka-server-stop.
    assert container.popen.wait(30) == 0


def test_records_survive_a_stop():
    container = Container().start()
    assert_serves(client_config())
    assert container.stop(timeout=30) in (0, 143)
    container.start()
    assert_has_record(client_config(), "after-restart")


@pytest.fixture
def licenses(tmp_path):
    """Cargo may have to download crates, which an isolated test cannot."""
    features = re.search(r"features=(\S+)", DOCKERFILE)[1]
    run(ROOT / "packages/licenses", tmp_path / "licenses", features, run("rustc --print host-tuple").stdout.strip())
    return list((tmp_path / "licenses").iterdir())


def test_image_has_its_licenses_and_adds_at_most_5_mb_to_the_program(licenses, tmp_path):
    image = tmp_path / "image"
    run(ROOT / "packages/image/lay-out", image, "/dev/null", *licenses)
    assert sum(path.lstat().st_size for path in image.rglob("*")) <= 5e6
    run("gunzip --recursive", image / "usr/share/doc/ottla")
    assert_has_licenses(image / "usr/share/doc/ottla")


@pytest.mark.slow
def test_controller_and_broker_run_in_separate_containers():
    containers = [Container(name, variables).launch() for name, variables in CASES["roles"].items()]
    for container in containers:
        container.wait_for_log("Kafka Server started")
    assert_serves(client_config())


@pytest.mark.slow
@pytest.mark.parametrize("case", ["isolated-apache", "combined-apache", "combined-confluent", "combined-bitnami"])
def test_cluster_of_a_compose_file_survives_a_killed_broker(case):
    layout, target = case.split("-")
    services = CASES["clusters"][layout].items()
    containers = [Container(name, for_bitnami(env) if target == "bitnami" else env, target) for name, env in services]
    connect(containers)
    for container in containers:
        container.launch()
    for container in containers:
        container.wait_for_log("Kafka Server started")
    first, second, third = containers[-3:]
    first.shell("cub kafka-ready -b kafka-1:19092 3 20")
    create = "--create --topic copied --partitions 3 --replication-factor 3 --config min.insync.replicas=2"
    assert "Created topic copied" in first.shell(f"kafka-topics --bootstrap-server kafka-2:19092 {create}")
    topic = "--bootstrap-server kafka-1:19092,kafka-3:19092 --topic copied"
    produce = f"kafka-verifiable-producer {topic} --max-messages 100 --acks -1"
    assert '"acked":100' in third.shell(produce)

    second.kill_group()
    assert '"acked":100' in third.shell(produce)
    consume = f"kafka-console-consumer {topic} --from-beginning --max-messages 200 --timeout-ms 20000"
    assert "Processed a total of 200 messages" in first.shell(consume)

    second.launch()
    wait_until(lambda: not first.shell(f"kafka-topics {topic} --describe --under-replicated-partitions").strip())


@pytest.mark.slow
def test_variable_creates_topics():
    variables = {"KAFKA_CREATE_TOPICS": "made:3:1, table:1:1:compact", "KAFKA_ADVERTISED_HOST_NAME": "localhost"}
    container = Container(variables=variables).start("Created topic table")
    topics = container.shell("kafka-topics --bootstrap-server localhost:9092 --describe")
    assert re.search("Topic: made.*PartitionCount: 3", topics)
    assert re.search("Topic: table.*cleanup.policy=compact", topics)


@pytest.mark.slow
def test_variable_opens_the_http_port_for_wget_and_curl():
    container = Container(variables={"KAFKA_OTTLA_HTTP_LISTENER": "0.0.0.0:8080"}).start()
    container.shell("wget -qO- http://localhost:8080/health && curl -fsS http://localhost:8080/health")
    assert "404" in container.shell("curl -so /dev/null -w '%{http_code}' localhost:8080/nothing")
    container.shell("! curl -f localhost:8080/nothing && ! curl localhost:1")


@pytest.mark.slow
@pytest.mark.parametrize("target", ["apache", "confluent", "bitnami", "redpanda"])
def test_image_runs_read_only_as_an_unknown_user(target):
    container = Container(target, BITNAMI if target == "bitnami" else {}, target, user=123456)
    run("mount --rbind", container.root, container.root)
    run("mount -o remount,bind,ro", container.root)
    for path in "/tmp", VOLUME, "/bitnami/kafka/data", "/var/lib/redpanda/data":
        run("mount -t tmpfs -o mode=1777 tmpfs", container.path(path))
    container.start(f"Kafka Server started|{REDPANDA_READY}")
    assert_serves(client_config())


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES["refusals"])
def test_image_refuses(name):
    case = CASES["refusals"][name]
    container = Container(name, case.get("environment"), case.get("target", "apache"))
    if "file" in case:
        defaults = container.path("/etc/kafka/docker/server.properties").read_text()
        container.write(case["file"], case["text"].format(defaults=defaults), case.get("mode", 0o644))
    assert_refuses(container, case["reason"])


@pytest.mark.slow
def test_image_refuses_a_volume_that_is_no_longer_mounted():
    container = Container(variables=CONFLUENT | {"KAFKA_LOG_DIRS": f"{VOLUME}/one,{VOLUME}/two"}, target="confluent")
    container.start().stop()
    shutil.rmtree(container.path(f"{VOLUME}/two"))
    assert_refuses(container, "two was in use")


@pytest.mark.slow
@pytest.mark.needs("root")
def test_image_refuses_a_file_that_it_cannot_read():
    container = Container()
    container.write("/mnt/shared/config/server.properties", "log.retention.ms=-1\n", mode=0)
    assert_refuses(container, "server.properties.*Permission denied")


@pytest.mark.slow
def test_image_refuses_a_port_that_is_taken():
    with socket.create_server(("0.0.0.0", 9092)):
        assert_refuses(Container(), "9092.*in use")


@pytest.mark.slow
@pytest.mark.parametrize("mount_option, reason", [("ro", "Read-only"), ("size=4k", "space")])
def test_image_refuses_a_read_only_or_full_volume(mount_option, reason):
    container = Container(variables={"KAFKA_LOG_DIRS": VOLUME})
    run(f"mount -t tmpfs -o mode=777,{mount_option} tmpfs", container.path(VOLUME))
    assert_refuses(container, f"{VOLUME}.*{reason}")


def boot(container, start, port):
    def expand(text):
        return text.replace("{port}", str(port)).replace("{ip}", "127.0.0.1")

    for path, text in start.files.items():
        container.write(path, expand(text), 0o755 if path.endswith(".sh") else 0o644)
    wait = ["sh", "-c", f"while [ ! -f {start.script_path} ]; do sleep 0.1; done; {start.script_path}"]
    container.command = start.command or (wait if start.script else default_command(start.target, start.arguments))
    container.launch()
    if start.script:
        wait_until(psutil.Process(container.popen.pid).children, "the shell sleeps between two looks for its script")
        mode, owner = (0o644, start.user) if start.user_writes_script else (0o755, 0)
        container.write(start.script_path, expand(start.script), mode, owner)
    for path, text in start.late_files.items():
        wait_until(lambda: "\nrpk " in run("ps -eo args").stdout, "rpk runs")
        container.write(path, expand(text))
    container.wait_for_log(start.ready)
    container.shell(expand(start.after_start))
    container.shell(expand(start.health_check))


def create_key_store(container):
    """Creates a key with a password where test modules copy theirs. Returns the path of its certificate."""
    secrets = container.path("/etc/kafka/secrets")
    store = secrets / "server.keystore.pfx"
    subject = "-subj /CN=localhost -addext subjectAltName=DNS:localhost"
    (secrets / "password").write_text("store-password")
    run("openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out certificate.pem", subject, cwd=secrets)
    run("openssl pkcs12 -export -inkey key.pem -in certificate.pem -passout file:password -out", store, cwd=secrets)
    store.chmod(0o644)
    return str(secrets / "certificate.pem")


def for_bitnami(variables):
    names = variables.keys() - {"CLUSTER_ID", "KAFKA_LOG_DIRS"}
    renamed = {name.replace("KAFKA_", "KAFKA_CFG_"): variables[name] for name in names}
    return renamed | {"KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv"}


def client_config(port=9092):
    return {"bootstrap.servers": f"localhost:{port}", "log_level": 0}


def http(method, url, login="", **body):
    return requests.request(method, url, json=body or None, auth=tuple(login.split(":")) if login else None, timeout=30)


def assert_serves(client):
    """Does what the first test of a user does."""
    admin = AdminClient(client)
    admin.create_topics([NewTopic("first", 1, 1)])["first"].result(10)
    producer = Producer(client)
    producer.produce("first", b"hello")
    assert producer.flush(10) == 0
    assert_has_record(client, "first")


def assert_has_record(client, group):
    with contextlib.closing(Consumer(client | {"group.id": group, "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["first"])
        records = wait_until(lambda: [r for r in consumer.consume(1, 0.1) if not r.error()], "a record arrives", 10)
        assert records[0].value() == b"hello"


def assert_registries_have_schema(start):
    for url in (f"{registry}/subjects" for registry in start.registries):
        response = http("GET", url, start.registry_login)
        assert (response.status_code, response.text) == (200, '["first-value"]')
        if start.registry_login:
            assert http("GET", url).status_code == http("GET", url, start.registry_login + "x").status_code == 401
        if start.registry_login and start.users:
            response = http("GET", url, "alice:alice-secret")
            assert (response.status_code, response.text) == (200, "[]"), "alice has no ACLs"


def assert_admin_api_manages_users(start, client):
    url = "http://localhost:9644/v1/security/users"
    admin = (start.environment or {}).get("RP_BOOTSTRAP_USER", "")
    algorithm = client["sasl.mechanism"]
    [old_algorithm] = {"SCRAM-SHA-256", "SCRAM-SHA-512"} - {algorithm}
    for name, password in ({"gone": "x"} | start.users).items():
        assert http("POST", url, admin, username=name, password="old", algorithm=old_algorithm).status_code == 200
        assert http("POST", url, admin, username=name, password=password, algorithm=algorithm).status_code == 200
    assert [http("DELETE", f"{url}/gone", admin).status_code for _ in range(2)] == [200, 404]
    assert set(http("GET", url, admin).json()) == {*start.users, admin.split(":")[0]} - {""}
    if admin:
        for login, status in ("", 401), (admin + "x", 401), ("alice:alice-secret", 403):
            assert http("PUT", f"{url}/admin", login, password="stolen", algorithm=algorithm).status_code == status
    for name, password in start.users.items():
        user = client | {"sasl.username": name}
        assert log_in(user | {"sasl.password": password}) == "accepted"
        assert log_in(user | {"sasl.password": "wrong"}) == "refused"
        assert log_in(user | {"sasl.password": "old", "sasl.mechanism": old_algorithm}) == "refused"


def log_in(client):
    errors = []
    admin = AdminClient(client | {"error_cb": lambda error: errors.append(error.code())})

    def outcome():
        with contextlib.suppress(KafkaException):
            admin.list_topics(timeout=1)
            return "accepted"
        admin.poll(0)
        return "refused" if KafkaError._AUTHENTICATION in errors else None

    return wait_until(outcome, "the login ends", timeout=10)


def assert_refuses(container, reason):
    """The container exits with status 1, and gives the reason in a single line."""
    assert container.launch().popen.wait(30) == 1
    last_step = re.split("===> .*\n", container.current_log())[-1]
    [line] = [line for line in last_step.splitlines() if not re.search("warning| WARN ", line)]
    assert re.search(reason, line)
