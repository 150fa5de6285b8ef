"""Brokers, clusters and clients that use TLS or log in."""

import contextlib
import itertools

from harness import KAFKA, Cluster, Node, matrix, ottla, run
from harness.keystores import PASSWORD, TLS_LISTENERS
from harness.settings import QUICK_GROUPS, REPLICATED, write_properties

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
CASES = ["produce-lz4", "acks-all", "big-message", "group-classic", "txn-offsets"]
NUMBERS = itertools.count()


def client_env(directory, settings):
    """The variables that give these settings to kcat and to the programs of the client matrix."""
    file = write_properties(directory / f"client{next(NUMBERS)}.properties", settings)
    return {"CLIENT_PROPERTIES": file, "KCAT_CONFIG": file}


def tls_env(stores, client, kind="PEM"):
    keys = stores.java("client", kind) if client == "java" else stores.librdkafka(kind)
    return client_env(stores.dir, keys | {"security.protocol": "SSL"})


def assert_client_works(client, bootstrap, env, cases=CASES, replicas=1):
    for case, result in matrix.run(client, bootstrap, cases, replicas, env).items():
        assert result.status != "FAIL", f"{case}: {result.reason}"


@contextlib.contextmanager
def secured_broker(protocol, settings, wrapper=()):
    listener = {"listeners": f"{protocol}://localhost:$port", "security.inter.broker.protocol": protocol}
    node = Node(QUICK_GROUPS | listener | settings, flags="")
    node.wrapper = wrapper
    with node:
        yield node
    assert PASSWORD not in node.log()


def tls_cluster(stores, brokers, controller):
    settings = QUICK_GROUPS | REPLICATED | TLS_LISTENERS
    cluster = Cluster(brokers, controller, settings, {"inter.broker.listener.name": "PLAINTEXT"})
    for node in cluster.nodes:
        node.settings |= stores.java("broker", "PEM" if node.kind == "ottla" else "PKCS12")
        node.env = tls_env(stores, "kcat")
        node.tls = stores.context()
    return cluster


def sasl_cluster(brokers, controller, mechanism, login, settings):
    """Its nodes log in to each other. Clients must do so at `sasl_addresses`, but not at the usual ones."""
    settings = settings | {
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,SECURED:SASL_PLAINTEXT,OPEN:PLAINTEXT",
        "sasl.enabled.mechanisms": mechanism,
        "sasl.mechanism.controller.protocol": mechanism,
    }
    for listener in "controller", "secured":
        settings |= {f"listener.name.{listener}.{mechanism.lower()}.{key}": value for key, value in login.items()}
    broker_settings = {
        "listeners": "OPEN://127.0.0.1:$port,SECURED://localhost:$second_port",
        "inter.broker.listener.name": "SECURED",
        "sasl.mechanism.inter.broker.protocol": mechanism,
    }
    cluster = Cluster(brokers, controller, settings, broker_settings)
    for node in cluster.nodes:  # Kerberos issues tickets for host names, not for addresses.
        node.settings["controller.quorum.bootstrap.servers"] = f"localhost:{cluster.controller.port}"
    return cluster


def sasl_addresses(cluster):
    return [f"localhost:{broker.second_port}" for broker in cluster.brokers]


def create_topics_with_both_tools(addresses, env):
    for tool, address in itertools.product([[ottla(), "topics"], KAFKA.tool("topics")], addresses):
        create = f"--bootstrap-server {address} --create --topic topic{next(NUMBERS)}"
        run(tool, create, "--command-config", env["CLIENT_PROPERTIES"])
