"""Several nodes, of Ottla and Apache Kafka in any mix."""

import contextlib
import dataclasses
from pathlib import Path

from .client import Client
from .kafka import KAFKA, Kafka
from .network import Proxy
from .node import Node, random_id
from .settings import internal_topics
from .waiting import wait_until

FIRST_CONTROLLER = 100


@dataclasses.dataclass(repr=False, eq=False)
class Cluster(Client):
    """`with Cluster(3) as cluster:` starts the nodes and cleans up. Until then, each node can still be changed.

    `brokers` and `controllers` are given as a number of Ottla's nodes, or as kinds: "ottla kafka ottla". Afterwards
    they are lists of nodes, with ids from 1 and from 100. With `controllers=0`, the brokers are also the controllers.
    """

    brokers: int | str | list = 3
    controllers: int | str | list = 1
    settings: dict = dataclasses.field(default_factory=dict)
    broker_settings: dict = dataclasses.field(default_factory=dict)
    env: dict = dataclasses.field(default_factory=dict)
    kafka: Kafka = KAFKA
    # Whether the voters are in the configuration instead of in the metadata log.
    static_quorum: bool = False
    # Whether the brokers reach the only controller through `self.proxy`.
    proxied: bool = False
    # The parent of the nodes' directories, if they are not to be temporary.
    dir: Path | None = None

    def __post_init__(self):
        self.id = random_id()
        self.nodes = []
        self._cleanup = contextlib.ExitStack()
        controllers = enumerate(_kinds(self.controllers), FIRST_CONTROLLER)
        brokers = enumerate(_kinds(self.brokers), 1)
        roles = "broker" if self.controllers else "broker,controller"
        self.settings = internal_topics(len(_kinds(self.brokers))) | self.settings
        self.controllers = [self._add_node(kind, id, "controller") for id, kind in controllers]
        self.brokers = [self._add_node(kind, id, roles) for id, kind in brokers]
        self.controllers = self.controllers or list(self.brokers)
        self.controller = self.controllers[0]
        self._directory_ids = {node.id: random_id() for node in self.controllers}
        if self.proxied:
            self.proxy = Proxy(self.controller.port)
            self._cleanup.callback(self.proxy.close)
            self.controller.settings["advertised.listeners"] = f"CONTROLLER://{self.proxy.address}"
        self.configure_quorum()

    def __repr__(self):
        return f"the cluster of {self.nodes}"

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.close)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, *_):
        self.close()

    @property
    def bootstrap(self):
        return ",".join(broker.address for broker in self.running_brokers())

    @property
    def address(self):
        return self.running_brokers()[0].address

    def running_brokers(self):
        return [broker for broker in self.brokers if broker.is_running()]

    def node(self, id):
        return {node.id: node for node in self.nodes}[id]

    def leader(self, topic, partition=0):
        """The broker that leads a partition."""
        return self.node(self.leaders(topic)[partition])

    def start(self):
        """Starts the nodes that are not running, and waits until the cluster serves."""
        for node in self.nodes:
            if not node.is_formatted:
                # Ottla's tool saves the start of a JVM.
                node.format(f"--release-version {self.kafka.release}", kind="ottla")
            if not node.is_running():
                node.launch()
        self.wait_until_serving()

    def stop(self):
        """Stops the brokers, and then the controllers."""
        for node in reversed(self.nodes):
            node.stop()

    def wait_until_serving(self, timeout=180):
        """Waits until every broker lists all brokers, and a leader for every partition."""

        def serves(broker):
            for node in self.nodes:
                node.assert_running()
            metadata = broker.metadata()
            if not metadata or {found.node_id for found in metadata.brokers} != {node.id for node in self.brokers}:
                return False
            return all(partition.leader_id >= 0 for topic in metadata.topics for partition in topic.partitions)

        for broker in self.brokers:
            wait_until(lambda: serves(broker), f"{broker} serves", timeout)

    def add_broker(self, kind="ottla", roles="broker"):
        """Adds a broker with the next id, which the next `start` starts."""
        self.brokers.append(self._add_node(kind, self.brokers[-1].id + 1, roles))
        self.configure_quorum()
        return self.brokers[-1]

    def remove_broker(self, broker):
        broker.stop()
        self.brokers.remove(broker)
        self.nodes.remove(broker)

    def configure_quorum(self):
        """Gives every node the addresses of the controllers. Call it again after changing their ports."""
        voters = {node.id: self.proxy.address if self.proxied else node.controller_address for node in self.controllers}
        initial = ",".join(f"{id}@{address}:{self._directory_ids[id]}" for id, address in voters.items())
        as_voter = "--standalone" if len(voters) == 1 else f"--initial-controllers {initial}"
        for node in self.nodes:
            node.is_formatted |= "ottla.auto.format.enable" in node.settings
            if self.static_quorum:
                node.settings["controller.quorum.voters"] = ",".join(f"{id}@{voters[id]}" for id in voters)
                node.format_options = ""
            else:
                node.settings["controller.quorum.bootstrap.servers"] = ",".join(voters.values())
                node.format_options = as_voter if node.id in voters else "--no-initial-controllers"

    def node_class(self, roles):
        return Node

    def close(self):
        self._cleanup.close()

    def _add_node(self, kind, id, roles):
        settings = self.settings | (self.broker_settings if "broker" in roles else {})
        dir = self.dir and self.dir / f"node-{id}"
        node = self.node_class(roles)(settings, kind, id=id, roles=roles, env=self.env, dir=dir)
        node.cluster_id = self.id
        node.kafka = self.kafka
        node.is_standalone = False
        self.nodes.append(node)
        self._cleanup.callback(node.close)
        return node


def _kinds(nodes):
    if isinstance(nodes, int):
        return ["ottla"] * nodes
    return nodes.split() if isinstance(nodes, str) else nodes
