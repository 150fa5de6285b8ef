"""A cluster of Apache Kafka 2.8 with ZooKeeper. Ottla cannot join one, but it can mirror one."""

import contextlib
import socket

from .cluster import Cluster
from .kafka import Kafka, maven_jars
from .node import Node
from .settings import write_properties
from .waiting import wait_until


class OldKafka(Kafka):
    """Only the server of this release is used. The tools are those of the usual one."""

    def jars(self):
        return maven_jars(self.version, "org.slf4j:slf4j-simple:1.7.30", *self._artifacts("kafka_2.13"))


KAFKA_2_8 = OldKafka("2.8.2")


class ZooKeeperCluster(Cluster):
    """A `Cluster` whose `controller` is a ZooKeeper server."""

    def __init__(self, brokers=3, settings=None, broker_settings=None):
        super().__init__(["kafka"] * brokers, ["kafka"], settings or {}, broker_settings or {}, kafka=KAFKA_2_8)

    def node_class(self, roles):
        return ZooKeeper if roles == "controller" else ZooKeeperBroker

    def create_topic(self, name, options=""):
        """Without KRaft, brokers do not pass the request on to the controller."""
        controller = wait_until(lambda: max(self.metadata().controller_id, 0), "a broker is the controller")
        self.node(controller).create_topic(name, options)

    def configure_quorum(self):
        self.controller.is_formatted = True
        for broker in self.brokers:
            broker.is_formatted = True
            broker.zookeeper = self.controller
            broker.settings |= dict.fromkeys(["process.roles", "node.id", "controller.listener.names"]) | {
                "broker.id": broker.id,
                "zookeeper.connect": self.controller.address,
                "zookeeper.connection.timeout.ms": 180_000,
                "zookeeper.session.timeout.ms": broker.settings.get("broker.session.timeout.ms"),
            }


class ZooKeeperBroker(Node):
    def launch(self):
        # A broker ends at once if ZooKeeper still has the session of its killed predecessor.
        wait_until(lambda: self.id not in self.zookeeper.broker_ids(), f"the session of {self} has expired")
        super().launch()


class ZooKeeper(Node):
    def __repr__(self):
        return "ZooKeeper"

    def command(self):
        settings = {
            "dataDir": self.data,
            "clientPortAddress": "127.0.0.1",
            "clientPort": self.port,
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "dump",
        }
        server = self.kafka.java("org.apache.zookeeper.server.ZooKeeperServerMain")
        return [*server, write_properties(self.config_file, settings)]

    def broker_ids(self):
        """The brokers that have a session. There are none before ZooKeeper listens."""
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.port), 60) as connection:
            connection.sendall(b"dump")
            paths = connection.makefile().read().split()
            return [int(path.rpartition("/")[2]) for path in paths if path.startswith("/brokers/ids/")]
        return []
