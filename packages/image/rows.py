"""How test modules such as Testcontainers start a broker, one row each. scripts/test-image does the same steps.

A module starts the container with a shell that waits for a script, and learns which host port leads to the broker. It writes this port into the
script, copies the script into the container, and waits for a log line. `{port}` is that port, and `{ip}` the container's own address.
"""
from dataclasses import dataclass, field

SECRETS, STORE, PASSWORD = "/etc/kafka/secrets/", "server.keystore.pfx", "store-password"
RUNNING, STARTED, OLD = r"Transitioning from RECOVERY to RUNNING", r"Kafka Server started", r"\[KafkaServer id=\d+\] started"
FLUSH = str(2**63 - 1)


@dataclass
class Row:
    name: str
    environment: dict = field(default_factory=dict)
    path: str = ""  # of the script; if empty, the container's command starts the broker
    script: str = ""
    wait: list = None  # the container's command with its entry point; None uses that of the image
    target: str = "apache"  # the target of the Dockerfile
    arguments: list = None  # replaces the default arguments of the image
    data: str = ""  # folder of a volume that must be formatted in the end
    line: str = RUNNING
    port: int = 9092  # container port that is published on the host
    user: int = 1000
    files: dict = field(default_factory=dict)  # files that are mounted or copied before the start
    later: dict = field(default_factory=dict)  # files that are copied after `rpk` has started
    writes_inside: bool = False  # the container's user writes the script, instead of the module copying it
    client: dict = field(default_factory=dict)  # client settings for a secure listener; the broker gets a key then
    users: dict = field(default_factory=dict)  # users and passwords to create with Redpanda's admin API after the start; clients log in as the first one
    secure_administration: bool = False  # use Redpanda's admin API with TLS
    registries: tuple = ()  # URLs that must all serve the same schema registry
    registry_login: str = ""  # USER:PASSWORD, if the registry must demand a password
    then: str = ""  # command to run in the container after the start, when the module knows the published port
    health: str = ""  # health check command that must succeed in the container
    again: bool = False  # stop the container and start it again with the same files
    quick: bool = False


def waits(path, start=None, shell="sh"):
    return [shell, "-c", f"while [ ! -f {path} ]; do sleep 0.1; done; {start or path}"]


def variables(**given):
    return {f"KAFKA_{name}": value for name, value in given.items()}


ALONE = variables(OFFSETS_TOPIC_REPLICATION_FACTOR="1", OFFSETS_TOPIC_NUM_PARTITIONS="1", TRANSACTION_STATE_LOG_REPLICATION_FACTOR="1",
                  TRANSACTION_STATE_LOG_MIN_ISR="1", LOG_FLUSH_INTERVAL_MESSAGES=FLUSH, GROUP_INITIAL_REBALANCE_DELAY_MS="0")
KRAFT = ALONE | variables(PROCESS_ROLES="broker,controller", NODE_ID="1", CONTROLLER_LISTENER_NAMES="CONTROLLER",
                          CONTROLLER_QUORUM_VOTERS="1@localhost:9094", INTER_BROKER_LISTENER_NAME="BROKER",
                          LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT")
ID = {"CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw"}
INSIDE = variables(LISTENERS="PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094")
PUBLIC_9093 = variables(LISTENERS="PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094")
ZOOKEEPER = ALONE | variables(BROKER_ID="1", LISTENERS="PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", INTER_BROKER_LISTENER_NAME="BROKER",
                              LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT", ZOOKEEPER_CONNECT="localhost:2181")

ADVERTISE = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:%s\n"
WITH_ZOOKEEPER = """echo 'clientPort=2181' > zookeeper.properties
echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
zookeeper-server-start zookeeper.properties &
"""
SKIP_CHECKS = "echo '' > /etc/confluent/docker/ensure\n"
FORMAT = """sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
echo 'kafka-storage format --ignore-formatted -t %s -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
"""
TC = "/tmp/testcontainers_start.sh"
RPK = "/usr/bin/rpk redpanda start --mode dev-container --smp 1 --memory 1G "
REDPANDA = r"Successfully started Redpanda!"
REDPANDA_WAITS = ["sh", "-c", "until grep -q '# Injected by testcontainers' /etc/redpanda/redpanda.yaml 2>/dev/null; do sleep 0.1; done; "
                  "exec /entrypoint.sh redpanda start --mode=dev-container --smp=1 --memory=1G"]
REDPANDA_YAML = """# Injected by testcontainers
redpanda:
  admin:
    address: 0.0.0.0
    port: 9644
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 9092
      authentication_method: none
    - address: 0.0.0.0
      name: internal
      port: 9093
      authentication_method: none
  advertised_kafka_api:
    - address: localhost
      name: external
      port: {port}
    - address: 127.0.0.1
      name: internal
      port: 9093
schema_registry:
  schema_registry_api:
    - address: "0.0.0.0"
      name: main
      port: 8081
      authentication_method: none
schema_registry_client:
  brokers:
    - address: localhost
      port: 9093
"""
REGISTRY = ("http://localhost:8081",)
# The same with logins for Kafka's clients, but not for those of the schema registry.
REDPANDA_SASL = REDPANDA_YAML.replace("method: none", "method: sasl", 2)
# The same with the TLS key that rows with secure clients have.
REDPANDA_TLS = REDPANDA_YAML.replace("  kafka_api:\n", f"""  admin_api_tls:
    - enabled: true
      cert_file: {SECRETS}certificate.pem
      key_file: {SECRETS}key.pem
  kafka_api_tls:
    - name: external
      enabled: true
      cert_file: {SECRETS}certificate.pem
      key_file: {SECRETS}key.pem
  kafka_api:
""", 1).replace("schema_registry:\n", f"""schema_registry:
  schema_registry_api_tls:
    - name: main
      enabled: true
      cert_file: {SECRETS}certificate.pem
      key_file: {SECRETS}key.pem
""")
REDPANDA_RIGHTS = """# Injected by testcontainers
superusers:
  - admin

kafka_enable_authorization: true

auto_create_topics_enabled: true
"""
NATIVE = """#!/bin/bash
export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093
. /etc/kafka/docker/bash-config
. /etc/kafka/docker/configureDefaults
. /etc/kafka/docker/configure
/opt/kafka/kafka.Kafka -Duser.name=appuser setup --default-configs-dir /etc/kafka/docker --mounted-configs-dir /mnt/shared/config \
  --final-configs-dir /opt/kafka/config
/opt/kafka/kafka.Kafka start --config /opt/kafka/config/server.properties -Dkafka.logs.dir=/opt/kafka/logs/
"""
STRIMZI = """process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://0.0.0.0:9092,BROKER1://0.0.0.0:9091,CONTROLLER://0.0.0.0:9094
advertised.listeners=PLAINTEXT://localhost:{port},BROKER1://{ip}:9091
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER1:PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=BROKER1
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:9094
offsets.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
log.dirs=/tmp/default-log-dir
"""
STRIMZI_SAYS = {"LOG_DIR": "/tmp/logs", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"}
STRIMZI_FORMATS = "./bin/kafka-storage.sh format %s -t $(./bin/kafka-storage.sh random-uuid) -c ./%s/server.properties && "
STRIMZI_STARTS = "./bin/kafka-server-start.sh ./%s/server.properties --override advertised.listeners=${KAFKA_ADVERTISED_LISTENERS}"
BITNAMI = {"KAFKA_CFG_NODE_ID": "0", "KAFKA_CFG_PROCESS_ROLES": "controller,broker", "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
           "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "ALLOW_PLAINTEXT_LISTENER": "yes",
           "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@localhost:9093", "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
           "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092", "KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS": "0"}

# Used by the Testcontainers module for Node.js, with a listener that requires logins.
NODE_WAITS = ["sh", "-c", "echo 'Waiting for script...'; " + waits(TC)[2]]
NODE_SECURE = variables(
    SSL_PROTOCOL="TLSv1.2", SSL_KEYSTORE_LOCATION=SECRETS + STORE, SSL_KEYSTORE_PASSWORD=PASSWORD, SSL_KEYSTORE_TYPE="PKCS12",
    SASL_ENABLED_MECHANISMS="SCRAM-SHA-512",
    **{"LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG": "org.apache.kafka.common.security.scram.ScramLoginModule required;"})
NODE_ADVERTISES = "#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS=BROKER://{ip}:9092,PLAINTEXT://localhost:9093,SECURE://localhost:{port}\n"
NODE_CLIENT = {"security.protocol": "sasl_ssl", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app-user", "sasl.password": "secret"}

# The script that confluentinc/cp-all-in-one mounts and runs before the broker starts.
UPDATE = """#!/bin/sh
sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
sed -i 's/cub zk-ready/echo ignore zk-ready/' /etc/confluent/docker/ensure
echo "kafka-storage format --ignore-formatted -t $(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >> /etc/confluent/docker/ensure
"""
LOGINS = """KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
    username="admin"
    password="admin-secret"
    user_admin="admin-secret"
    user_alice="alice-secret";
};
KafkaClient {
    org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="alice-secret";
};
"""
ALICE = {"security.protocol": "sasl_plaintext", "sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "alice-secret"}

ROWS = [
    Row("java apache/kafka", KRAFT | ID | INSIDE, TC, "#!/bin/bash\n" + ADVERTISE % 9093 + "/etc/kafka/docker/run\n", waits(TC), quick=True),
    Row("java apache/kafka with one more listener",
        KRAFT | ID | variables(LISTENERS="PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094,TC-0://broker:19092",
                               LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TC-0:PLAINTEXT"),
        TC, "#!/bin/bash\n" + ADVERTISE.strip() % 9093 + ",TC-0://broker:19092\n/etc/kafka/docker/run\n", waits(TC)),
    Row("java confluentinc/cp-kafka 8", KRAFT | ID | INSIDE, TC, "#!/bin/bash\n" + ADVERTISE % 9093 + "/etc/confluent/docker/run\n", waits(TC),
        quick=True),
    Row("go", KRAFT | PUBLIC_9093 | {"CLUSTER_ID": "not-the-one-of-the-script"} | variables(BROKER_ID="1", REST_BOOTSTRAP_SERVERS="PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092"),
        "/usr/sbin/testcontainers_start.sh",
        "#!/bin/bash\nsource /etc/confluent/docker/bash-config\n" + ADVERTISE % 9092 + FORMAT % '"$(kafka-storage random-uuid)"' + SKIP_CHECKS
        + "/etc/confluent/docker/configure\n/etc/confluent/docker/launch",
        waits("/usr/sbin/testcontainers_start.sh", "bash /usr/sbin/testcontainers_start.sh"), port=9093, quick=True),
    Row(".net apache", KRAFT | ID | variables(LISTENERS="PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094"), "/testcontainers.sh",
        "#!/bin/bash\n" + ADVERTISE.strip() % 9093 + ",\nexec /etc/kafka/docker/run\n", waits("/testcontainers.sh", shell="/bin/sh")),
    Row(".net confluent 8", KRAFT | ID | variables(LISTENERS="PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094", BROKER_ID="1"), "/testcontainers.sh",
        "#!/bin/bash\n" + ADVERTISE % 9093 + "exec /etc/confluent/docker/run\n", waits("/testcontainers.sh", shell="/bin/sh")),
    Row("rust apache", {name: value for name, value in (KRAFT | INSIDE).items() if name != "KAFKA_NODE_ID"}
        | variables(BROKER_ID="1") | {"CLUSTER_ID": "5L6g3nShT-eMCtK--X86sw"}, "/opt/kafka/testcontainers_start.sh",
        "#!/usr/bin/env bash\nexport KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{port},BROKER://localhost:9093\n/etc/kafka/docker/run\n",
        waits("/opt/kafka/testcontainers_start.sh", "chmod 755 /opt/kafka/testcontainers_start.sh && /opt/kafka/testcontainers_start.sh", "bash"),
        line=STARTED, writes_inside=True),
    Row("quarkus", KRAFT | ID | INSIDE | variables(GROUP_COORDINATOR_REBALANCE_PROTOCOLS="classic,consumer,share", UNSTABLE_API_VERSIONS_ENABLE="true",
                                                   SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR="1"), TC, NATIVE, waits(TC), quick=True),
    Row("quarkus kafka-native, in a network", path="/work/run.sh", wait=waits("/work/run.sh"), line="Kafka broker started",
        script="#!/bin/bash\n/work/kafka -Dkafka.advertised.listeners=BROKER://{ip}:9093,PLAINTEXT://localhost:{port} "
        "-Dkafka.listeners=BROKER://:9093,PLAINTEXT://:9092,CONTROLLER://:9094 -Dkafka.controller.listener.names=CONTROLLER "
        "-Dkafka.listener.security.protocol.map=BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"),
    Row("strimzi", {"LOG_DIR": "/tmp"}, "/testcontainers_start.sh",
        '#!/bin/bash\nbin/kafka-storage.sh format -t="xtzWWN4bTjitpL3kfd9s5g" -c /opt/kafka/config/kraft/server.properties\n'
        "bin/kafka-server-start.sh /opt/kafka/config/kraft/server.properties\n",
        ["sh", "-c", "while [ ! -x /testcontainers_start.sh ]; do sleep 0.1; done; /testcontainers_start.sh"],
        files={"/opt/kafka/config/kraft/server.properties": STRIMZI}),
    Row("quay.io/strimzi/kafka in a compose file", STRIMZI_SAYS, wait=["sh", "-c", STRIMZI_FORMATS % ("--standalone", "config") + STRIMZI_STARTS % "config"],
        line=STARTED),
    Row("quay.io/strimzi/kafka 3 in a compose file", STRIMZI_SAYS, line=STARTED,
        wait=["sh", "-c", STRIMZI_FORMATS % ("", "config/kraft") + STRIMZI_STARTS % "config/kraft"]),
    Row("quay.io/strimzi/kafka with zookeeper in a compose file", STRIMZI_SAYS, line=OLD, wait=["sh", "-c", STRIMZI_STARTS % "config"
        + " --override listeners=PLAINTEXT://0.0.0.0:9092 --override zookeeper.connect=zookeeper:2181"]),
    Row("java legacy with zookeeper", ZOOKEEPER, TC,
        "#!/bin/bash\n" + ADVERTISE % 9092 + SKIP_CHECKS + WITH_ZOOKEEPER + "/etc/confluent/docker/run\n", waits(TC), line=OLD, port=9093, quick=True),
    Row("java legacy, confluent-local (micronaut)", KRAFT | ID | PUBLIC_9093, TC,
        "#!/bin/bash\n" + ADVERTISE % 9092 + FORMAT % '"4L6g3nShT-eMCtK--X86sw"' + "/etc/confluent/docker/run\n", waits(TC), port=9093),
    Row(".net confluent", ZOOKEEPER | variables(LISTENERS="PLAINTEXT://:9092,BROKER://:9093"), "/testcontainers.sh",
        "#!/bin/bash\n" + WITH_ZOOKEEPER + ADVERTISE.strip() % 9093 + ",\n" + SKIP_CHECKS + "exec /etc/confluent/docker/run\n",
        waits("/testcontainers.sh", shell="/bin/sh"), line=OLD),
    Row("rust confluent", ZOOKEEPER | variables(ADVERTISED_LISTENERS="PLAINTEXT://localhost:9093,BROKER://localhost:9092"),
        wait=["/bin/bash", "-c", WITH_ZOOKEEPER + ". /etc/confluent/docker/bash-config && /etc/confluent/docker/configure && /etc/confluent/docker/launch"],
        line="Creating new log file(?s:.)*Checking need to trigger auto leader balancing", port=9093,
        then="kafka-configs --alter --bootstrap-server 0.0.0.0:9092 --entity-type brokers --entity-name 1 --add-config "
        "advertised.listeners=[PLAINTEXT://127.0.0.1:{port},BROKER://localhost:9092]", again=True),
    Row("python with zookeeper", {name: value for name, value in ZOOKEEPER.items() if name != "KAFKA_ZOOKEEPER_CONNECT"}, "/tc-start.sh",
        "#!/bin/bash\n" + WITH_ZOOKEEPER + "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'\n"
        "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://$(hostname -i):9092\n"
        ". /etc/confluent/docker/bash-config\n/etc/confluent/docker/configure\n/etc/confluent/docker/launch", waits("/tc-start.sh", "sh /tc-start.sh"),
        line=OLD, port=9093),
    Row("python", KRAFT | PUBLIC_9093 | {"CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qk"}, "/tc-start.sh",
        "#!/bin/bash\n" + FORMAT % "MkU3OEVBNTcwNTJENDM2Qk" + "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://$(hostname -i):9092\n"
        ". /etc/confluent/docker/bash-config\n/etc/confluent/docker/configure\n/etc/confluent/docker/launch", waits("/tc-start.sh", "sh /tc-start.sh"),
        line=STARTED, port=9093, quick=True),
    Row("node", KRAFT | ID | PUBLIC_9093 | variables(CONFLUENT_SUPPORT_METRICS_ENABLE="false"), TC,
        "#!/bin/bash\n" + ADVERTISE % 9092 + "/etc/confluent/docker/run\n", NODE_WAITS, port=9093),
    Row("node with a SASL_SSL listener", KRAFT | ID | NODE_SECURE | variables(
            LISTENERS="SECURE://0.0.0.0:9096,PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
            LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:PLAINTEXT"),
        TC, NODE_ADVERTISES + """echo 'kafka-storage format --ignore-formatted -t "4L6g3nShT-eMCtK--X86sw" -c /etc/kafka/kafka.properties """
        """--add-scram "SCRAM-SHA-512=[name=app-user,password=secret]"' >> /etc/confluent/docker/configure\n/etc/confluent/docker/run \n""",
        NODE_WAITS, port=9096, client=NODE_CLIENT),
    Row("node with zookeeper and a SASL_SSL listener", ZOOKEEPER | NODE_SECURE | variables(
            LISTENERS="SECURE://0.0.0.0:9096,PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092",
            LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL"),
        TC, NODE_ADVERTISES + SKIP_CHECKS + WITH_ZOOKEEPER + "/etc/confluent/docker/run \n", NODE_WAITS, line=OLD, port=9096,
        then="kafka-configs --alter --zookeeper localhost:2181 --entity-type users --entity-name app-user --add-config 'SCRAM-SHA-512=[password=secret]'",
        client=NODE_CLIENT),
    Row("java redpanda", path="/etc/redpanda/redpanda.yaml", script=REDPANDA_YAML, wait=REDPANDA_WAITS, line=REDPANDA, user=0, quick=True,
        registries=REGISTRY),
    Row("java redpanda with authentication", path="/etc/redpanda/redpanda.yaml", script=REDPANDA_SASL, registries=REGISTRY,
        wait=REDPANDA_WAITS, line=REDPANDA, user=0, files={"/etc/redpanda/.bootstrap.yaml": REDPANDA_RIGHTS}, users={"admin": "admin-secret", "alice": "alice-secret"},
        client=ALICE | {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "admin", "sasl.password": "admin-secret"}),
    Row("go redpanda with authentication, also for its administration", {"RP_BOOTSTRAP_USER": "first:first-secret"}, "/etc/redpanda/redpanda.yaml",
        REDPANDA_SASL.replace("method: none", "method: http_basic"), REDPANDA_WAITS, line=REDPANDA, user=0, users={"admin": "admin-secret", "alice": "alice-secret"},
        files={"/etc/redpanda/.bootstrap.yaml": REDPANDA_RIGHTS.replace("- admin", "- admin\n  - first") + "admin_api_require_auth: true\n"},
        registries=REGISTRY, registry_login="admin:admin-secret",
        client=ALICE | {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": "admin-secret"}),
    Row("go redpanda with tls", path="/etc/redpanda/redpanda.yaml", script=REDPANDA_TLS, wait=REDPANDA_WAITS, line=REDPANDA, user=0,
        client={"security.protocol": "ssl"}, secure_administration=True, registries=("https://localhost:8081",),
        health="rpk cluster health && rpk cluster info && rpk topic create by-rpk && echo a | rpk topic produce by-rpk && rpk topic consume by-rpk -n 1 && "
        f"rpk topic list -X brokers=localhost:9092 -X tls.ca={SECRETS}certificate.pem && ! rpk topic list --brokers localhost:9092"),
    Row("redpandadata/redpanda with a first user", {"RP_BOOTSTRAP_USER": "alice:alice-secret:SCRAM-SHA-512"}, target="redpanda", line=REDPANDA, again=True,
        arguments=["redpanda", "start", "--mode", "dev-container", "--set", "redpanda.enable_sasl=true", "--set", "redpanda.superusers=[\"alice\"]"],
        health="rpk cluster health && rpk topic create by-rpk --user alice --password alice-secret --sasl-mechanism SCRAM-SHA-512 && "
        "RPK_USER=alice RPK_PASS=alice-secret RPK_SASL_MECHANISM=SCRAM-SHA-512 rpk cluster info && ! rpk topic list",
        registries=REGISTRY, registry_login="alice:alice-secret",
        client=ALICE | {"sasl.mechanism": "SCRAM-SHA-512"}),
    Row("node redpanda", path="/testcontainers_start.sh", wait=waits("/testcontainers_start.sh"), line=REDPANDA, user=0,
        files={"/etc/redpanda/.bootstrap.yaml": "kafka_enable_authorization: false\n"}, later={"/etc/redpanda/redpanda.yaml": REDPANDA_YAML},
        script="#!/bin/bash\nrpk redpanda start --mode dev-container --smp=1 --memory=1G"),
    Row(".net redpanda", path="/testcontainers.sh", wait=waits("/testcontainers.sh"), line="Started Kafka API server",
        script="#!/bin/bash\n/usr/bin/rpk redpanda start --mode dev-container --kafka-addr PLAINTEXT://0.0.0.0:29092,OUTSIDE://0.0.0.0:9092 "
        "--advertise-kafka-addr PLAINTEXT://127.0.0.1:29092,OUTSIDE://localhost:{port}"),
    Row("quarkus redpanda", path="/var/lib/redpanda/redpanda.sh", wait=waits("/var/lib/redpanda/redpanda.sh"), line="Started Kafka API server",
        script="#!/bin/bash\n/usr/bin/rpk redpanda start --check=false --node-id 0 --smp 1 --memory 1G --overprovisioned --reserve-memory 0M "
        "--kafka-addr OUTSIDE://0.0.0.0:9092 --advertise-kafka-addr OUTSIDE://localhost:{port} --set redpanda.auto_create_topics_enabled=true\n"),
    Row("bitnami/kafka", BITNAMI, target="bitnami", user=1001, line=STARTED, data="/bitnami/kafka/data", again=True, quick=True),
    Row("bitnami/kafka with users", BITNAMI | {
            "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092,CONTROLLER://:9093", "KAFKA_CFG_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://localhost:9092",
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT", "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
            "KAFKA_CLIENT_USERS": "alice,bob", "KAFKA_CLIENT_PASSWORDS": "alice-secret,b", "KAFKA_INTER_BROKER_USER": "node", "KAFKA_INTER_BROKER_PASSWORD": "n"},
        target="bitnami", user=1001, line=STARTED, client=ALICE | {"sasl.mechanism": "SCRAM-SHA-512"}, again=True),
    Row("confluentinc/cp-kafka in a compose file", KRAFT | ID | INSIDE | variables(ADVERTISED_LISTENERS="PLAINTEXT://localhost:9092,BROKER://localhost:9093"),
        target="confluent", data="/var/lib/kafka/data", again=True),
    Row("confluentinc/cp-all-in-one", KRAFT | variables(
            BROKER_ID="1", ADVERTISED_LISTENERS="PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092", JMX_PORT="9101", JMX_HOSTNAME="localhost",
            LISTENERS="PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092", INTER_BROKER_LISTENER_NAME="PLAINTEXT",
            LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT", LOG_DIRS="/tmp/kraft-combined-logs",
            CONTROLLER_QUORUM_VOTERS="1@broker:29093"), files={"/tmp/update_run.sh": UPDATE}, again=True,
        wait=["bash", "-c", "if [ ! -f /tmp/update_run.sh ]; then exit 1 ; else /tmp/update_run.sh && /etc/confluent/docker/run ; fi"]),
    Row("confluentinc/cp-kafka with zookeeper and its access control lists", ALONE | variables(
            BROKER_ID="1", ZOOKEEPER_CONNECT="zookeeper:2181", ADVERTISED_LISTENERS="PLAINTEXT://localhost:9092", LOG_DIRS="",
            AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer", ALLOW_EVERYONE_IF_NO_ACL_FOUND="true"), target="confluent", line=OLD),
    Row("confluentinc/confluent-local for other containers", variables(
            LISTENERS="PLAINTEXT://broker:29092,CONTROLLER://broker:9093,PLAINTEXT_HOST://:9092", CONTROLLER_QUORUM_VOTERS="1@broker:9093",
            ADVERTISED_LISTENERS="PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092"), target="confluent"),
    Row("confluentinc/confluent-local without a word", target="confluent", data="/tmp/kraft-combined-logs"),
    Row("redpandadata/redpanda in a compose file", target="redpanda", line=REDPANDA, data="/var/lib/redpanda/data", registries=REGISTRY,
        arguments=["redpanda", "start", "--kafka-addr", "internal://0.0.0.0:19092,external://0.0.0.0:9092",
                   "--advertise-kafka-addr", "internal://broker:19092,external://localhost:9092", "--mode", "dev-container", "--smp", "1"]),
    Row("redpandadata/redpanda as its owners start it", target="redpanda", line=REDPANDA, again=True,
        registries=(*REGISTRY, "http://localhost:18081"), health="curl -f localhost:8081/subjects && nc -z localhost 8082",
        arguments=["redpanda", "start", "--kafka-addr internal://0.0.0.0:19092,external://0.0.0.0:9092",
                   "--advertise-kafka-addr internal://broker:19092,external://localhost:9092", "--pandaproxy-addr internal://0.0.0.0:8082",
                   "--schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081",
                   "--rpc-addr broker:33145", "--advertise-rpc-addr broker:33145", "--mode dev-container", "--smp 1", "--default-log-level=info"]),
    Row("apache/kafka without a word", quick=True),
    Row("apache/kafka with a schema registry", variables(OTTLA_SCHEMA_REGISTRY_LISTENERS="0.0.0.0:8081"), registries=REGISTRY),
    Row("confluentinc/confluent-local with a schema registry", variables(OTTLA_SCHEMA_REGISTRY_LISTENERS="0.0.0.0:8081"),
        target="confluent", registries=REGISTRY),
    Row("bitnami/kafka with a schema registry", BITNAMI | variables(CFG_OTTLA_SCHEMA_REGISTRY_LISTENERS="0.0.0.0:8081"),
        target="bitnami", user=1001, line=STARTED, registries=REGISTRY),
    Row("apache/kafka with a file of logins", ALONE | ID | variables(
            NODE_ID="1", PROCESS_ROLES="broker,controller", LISTENERS="CONTROLLER://:29093,SASL_PLAINTEXT_HOST://:9092,SASL_PLAINTEXT://:19094",
            ADVERTISED_LISTENERS="SASL_PLAINTEXT_HOST://localhost:9092,SASL_PLAINTEXT://broker:19094", CONTROLLER_QUORUM_VOTERS="1@broker:29093",
            LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_PLAINTEXT_HOST:SASL_PLAINTEXT",
            INTER_BROKER_LISTENER_NAME="SASL_PLAINTEXT", CONTROLLER_LISTENER_NAMES="CONTROLLER", SASL_ENABLED_MECHANISMS="PLAIN",
            SASL_MECHANISM_INTER_BROKER_PROTOCOL="PLAIN", OPTS="-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf"),
        files={"/etc/kafka/secrets/broker_jaas.conf": LOGINS, "/tmp/client": "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"}, client=ALICE,
        health="export KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf; cub kafka-ready -b localhost:9092 1 9 -c /tmp/client && "
        "kafka-topics --bootstrap-server localhost:9092 --command-config /tmp/client --list"),
    Row("apache/kafka with SSL:// listeners", ALONE | variables(
            NODE_ID="1", PROCESS_ROLES="broker,controller", LISTENERS="SSL://:9092,PLAINTEXT://:19092,CONTROLLER://:9093",
            ADVERTISED_LISTENERS="SSL://localhost:9092,PLAINTEXT://localhost:19092", CONTROLLER_QUORUM_VOTERS="1@localhost:9093",
            LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL", INTER_BROKER_LISTENER_NAME="PLAINTEXT",
            CONTROLLER_LISTENER_NAMES="CONTROLLER", SSL_KEYSTORE_FILENAME=STORE, SSL_KEYSTORE_CREDENTIALS="password", SSL_KEY_CREDENTIALS="password"),
        client={"security.protocol": "ssl"}),
    Row("apache/kafka with variables among its arguments", wait=["/__cacert_entrypoint.sh", "/etc/kafka/docker/run", "KAFKA_LOG_DIRS=/var/lib/kafka/data",
                                                                 "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092"]),
    Row("wurstmeister/kafka", variables(ZOOKEEPER_CONNECT="zookeeper:2181", ADVERTISED_HOST_NAME="localhost", ADVERTISED_PORT="9092", BROKER_ID="-1"),
        line=OLD),
    Row("wurstmeister/kafka with a command for its name", variables(
            ZOOKEEPER_CONNECT="zookeeper:2181", LISTENERS="INSIDE://:9093,OUTSIDE://:9092", INTER_BROKER_LISTENER_NAME="INSIDE",
            ADVERTISED_LISTENERS="INSIDE://:9093,OUTSIDE://_{HOSTNAME_COMMAND}:9092", LISTENER_SECURITY_PROTOCOL_MAP="INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT")
        | {"HOSTNAME_COMMAND": "echo localhost"}, line=OLD),
    Row("apache/kafka with a mounted file and one variable", variables(GROUP_INITIAL_REBALANCE_DELAY_MS="0"),
        files={"/mnt/shared/config/server.properties": STRIMZI.replace("{port}", "9092").replace("{ip}", "localhost")}),
]

# The services in Apache Kafka's own compose files for clusters, with their variables.
CLUSTER = ID | variables(LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT", CONTROLLER_LISTENER_NAMES="CONTROLLER",
                         OFFSETS_TOPIC_REPLICATION_FACTOR="1", GROUP_INITIAL_REBALANCE_DELAY_MS="0", TRANSACTION_STATE_LOG_MIN_ISR="1",
                         TRANSACTION_STATE_LOG_REPLICATION_FACTOR="1", LOG_DIRS="/tmp/kraft-combined-logs", BROKER_SESSION_TIMEOUT_MS="3000", BROKER_HEARTBEAT_INTERVAL_MS="1000")


def broker(number, roles, voters, listeners="PLAINTEXT://:19092,PLAINTEXT_HOST://:9092"):
    return CLUSTER | variables(NODE_ID=str(number), PROCESS_ROLES=roles, CONTROLLER_QUORUM_VOTERS=voters, LISTENERS=listeners, INTER_BROKER_LISTENER_NAME="PLAINTEXT",
                               ADVERTISED_LISTENERS=f"PLAINTEXT://kafka-{number}:19092,PLAINTEXT_HOST://localhost:{number + 1}9092")


ISOLATED = {"controller-1": CLUSTER | variables(NODE_ID="4", PROCESS_ROLES="controller", CONTROLLER_QUORUM_VOTERS="4@controller-1:9093", LISTENERS="CONTROLLER://:9093")} | {
    f"kafka-{number}": broker(number, "broker", "4@controller-1:9093") for number in (1, 2, 3)}
COMBINED = {f"kafka-{number}": broker(number, "broker,controller", "1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093",
                                      "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092") for number in (1, 2, 3)}
COMBINED_BITNAMI = {name: {"KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv"} | {
    key.replace("KAFKA_", "KAFKA_CFG_"): value for key, value in given.items() if key not in ("CLUSTER_ID", "KAFKA_LOG_DIRS")} for name, given in COMBINED.items()}

# Features that modules can use but Ottla does not support yet, and what is missing.
TO_COME = {
    "node with zookeeper and a SCRAM user (kafka-configs --zookeeper)": "that option, which Kafka's own tool has no longer",
    "apache/kafka with KAFKA_JMX_PORT (the project's own image test)": "JMX",
}
