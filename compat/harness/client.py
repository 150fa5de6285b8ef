"""What a test can do with a node or a cluster as its client."""

from .kafka import kafka_tool
from .paths import ottla
from .process import Process, arguments, run
from .waiting import wait_for_value, wait_until
from .wire import Connection


class Client:
    """The base of `Node` and `Cluster`, which provide `bootstrap`, `address` and `env`."""

    bootstrap_option = "--bootstrap-server"
    # If the listener needs them: an `ssl.SSLContext`, settings of librdkafka, and a file with those of Java and tools.
    tls = None
    client_settings = {}
    client_properties = None

    def client_config(self, more=None):
        """The configuration of a producer, consumer or admin client of confluent-kafka."""
        return {"bootstrap.servers": self.bootstrap} | self.client_settings | (more or {})

    def kcat(self, *args, input=None):
        """Runs kcat, and returns its output."""
        return run("kcat -m 20 -b", self.bootstrap, *args, input=input, env=self.env, timeout=120).stdout

    def produce(self, topic, lines, options=""):
        """Writes a record for each line, with these options of kcat."""
        self.kcat("-P -t", topic, options, input="".join(f"{line}\n" for line in lines))

    def consume(self, topic, options=""):
        """Reads a topic to its end, with these options of kcat. Returns the lines."""
        return self.kcat("-C -e -q -X fetch.wait.max.ms=5 -t", topic, options).splitlines()

    def tool(self, *command, timeout=120, **options):
        """Runs one of Ottla's tools, and returns its output: `tool("topics --list")`."""
        return run(ottla(), self.with_bootstrap(*command), env=self.env, timeout=timeout, **options).stdout

    def spawn_tool(self, *command):
        """Starts one of Ottla's tools, and returns its `Process`."""
        return Process("tool", env=self.env).spawn(ottla(), self.with_bootstrap(*command))

    def kafka_tool(self, *command, check=True):
        """Runs one of Kafka's tools, and returns its output and errors."""
        return kafka_tool(self.with_bootstrap(*command), check=check).stdout

    def with_bootstrap(self, *command):
        args = arguments(*command)
        # Only this tool wants the option after its subcommand.
        position = 2 if args[0] == "cluster" else 1
        config = ["--command-config", self.client_properties] if self.client_properties else []
        return [*args[:position], self.bootstrap_option, self.bootstrap, *config, *args[position:]]

    def call(self, api, version, /, **fields):
        """Sends one request on a new connection, and returns the response."""
        with Connection(self.address, self.tls) as connection:
            return connection.call(api, version, **fields)

    def metadata(self):
        """The Metadata response for all topics, or None if the broker does not answer."""
        try:
            with Connection(self.address, self.tls, timeout=5) as connection:
                return connection.call("Metadata", 9, topics=None)
        except OSError:
            return None

    def partitions(self, topic=None):
        """The partitions of one topic or of all, in order: each has `leader_id`, `replica_nodes` and `isr_nodes`."""
        topics = wait_until(self.metadata, f"{self} answers").topics
        partitions = [partition for found in topics if topic in (None, found.name) for partition in found.partitions]
        return sorted(partitions, key=lambda partition: partition.partition_index)

    def leaders(self, topic):
        """The id of each partition's leader, or -1."""
        return [partition.leader_id for partition in self.partitions(topic)]

    def create_topic(self, name, options=""):
        """Creates a topic with these options of the tool `topics`, and waits until its partitions have leaders."""
        self.tool("topics --create --topic", name, options)
        wait_until(lambda: min(self.leaders(name), default=-1) >= 0, f"{name} has leaders")

    def create_topic_on(self, name, replicas, partitions=1, options=""):
        """Creates a topic whose partitions all have these replicas, such as "1:2"."""
        self.create_topic(name, f"--replica-assignment {','.join([replicas] * partitions)} {options}")

    def write(self, topic, batch, partitions=1, acks=-1):
        """Appends a batch to each of the first partitions, which this node must lead, with one request."""
        data = [dict(name=topic, partition_data=[dict(index=index, records=batch) for index in range(partitions)])]
        [response] = self.call("Produce", 3, acks=acks, timeout_ms=50_000, topic_data=data).responses
        assert {result.error_code for result in response.partition_responses} == {0}

    def delete_records(self, topic, before, partitions=1):
        offsets = [dict(partition_index=index, offset=before) for index in range(partitions)]
        [response] = self.call(
            "DeleteRecords", 1, timeout_ms=50_000, topics=[dict(name=topic, partitions=offsets)]
        ).topics
        assert {(result.error_code, result.low_watermark) for result in response.partitions} == {(0, before)}

    def reassign(self, topic, replicas):
        """Begins to move all partitions of a topic to these brokers."""
        partitions = [dict(partition_index=p.partition_index, replicas=replicas) for p in self.partitions(topic)]
        [response] = self.call(
            "AlterPartitionReassignments", 0, topics=[dict(name=topic, partitions=partitions)]
        ).responses
        assert {result.error_code for result in response.partitions} == {0}

    def wait_for_isr(self, topic, replicas):
        wait_for_value(lambda: {frozenset(p.isr_nodes) for p in self.partitions(topic)}, {frozenset(replicas)})

    def wait_until_in_sync(self):
        """Waits until there are partitions, and all their replicas are in sync."""
        wait_until(self.partitions, "there are partitions")
        wait_for_value(lambda: [p for p in self.partitions() if len(p.isr_nodes) != len(p.replica_nodes)], [])
