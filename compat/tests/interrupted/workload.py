"""A client that knows exactly what must be there, because it repeats each request until that succeeds."""

import collections
import itertools
import sys

from confluent_kafka import KafkaError

from harness.batches import CONTROL, decode_batches, encode_batch

from .turns import attempts

OFFSETS, STATES = "__consumer_offsets", "__transaction_state"
POLICIES = {"plain": "delete", "table": "compact", "both": "compact,delete", "brief": "compact"}
ALL_TOPICS = [*POLICIES, OFFSETS, STATES]
TOPIC_CONFIGS = {
    "internal.segment.bytes": 2000,
    "index.interval.bytes": 300,
    "min.cleanable.dirty.ratio": 0.01,
    "file.delete.delay.ms": 200,
}


class Producer:
    """Idempotent, or transactional with `transaction.version` 1 or 2. Holds what its open transaction has written."""

    def __init__(self, cluster, name=None, version=2):
        self.cluster = cluster
        self.name = name
        self.version = version
        self.records = []
        self.offsets = {}
        self.begin_epoch()

    def begin_epoch(self):
        request = dict(transactional_id=self.name, transaction_timeout_ms=900_000)
        self.adopt_epoch(self.cluster.ask(self.name and STATES, "InitProducerId", 4, **request))

    def adopt_epoch(self, response):
        self.id, self.epoch = response.producer_id, response.producer_epoch
        self.identity = dict(transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch)
        self.sequences = collections.Counter()

    def produce(self, topic, records):
        if self.version == 1:
            fields = self.identity | {"topics": [{"name": topic, "partitions": [0]}]}
            request = {f"v3_and_below_{name}": value for name, value in fields.items()}
            path = "results_by_topic_v3_and_below results_by_partition"
            self.cluster.ask(STATES, "AddPartitionsToTxn", 3, path, **request)
        batch = encode_batch(records, self.id, self.epoch, self.sequences[topic], bool(self.name))
        data = [{"name": topic, "partition_data": [{"records": batch}]}]
        request = dict(acks=-1, transactional_id=self.name, timeout_ms=20_000, topic_data=data)
        version = 12 if self.version == 2 else 9
        written = self.cluster.ask(topic, "Produce", version, "responses partition_responses", **request)
        self.sequences[topic] += len(records)
        self.records += [(topic, (written.base_offset + delta, *record)) for delta, record in enumerate(records)]

    def commit_offset(self, group, offset):
        topics = [{"name": "plain", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
        if self.name and self.version == 1:
            self.cluster.ask(STATES, "AddOffsetsToTxn", 3, **self.identity, group_id=group)
        api = ("TxnOffsetCommit", 5 if self.version == 2 else 3) if self.name else ("OffsetCommit", 8)
        identity = self.identity if self.name else {}
        self.cluster.ask(OFFSETS, *api, "topics partitions", **identity, group_id=group, topics=topics)
        self.offsets[group] = offset

    def end(self, commit):
        """Ends the open transaction, and returns its records and offsets."""
        if self.name and (self.records or self.offsets):
            ended = self.cluster.ask(STATES, "EndTxn", 5 if self.version == 2 else 3, **self.identity, committed=commit)
            if self.version == 2:
                self.adopt_epoch(ended)
        written, self.records, self.offsets = (self.records, self.offsets), [], {}
        return written


def latest_values(records):
    return {key: value for key, value in {key: value for _, key, value in records}.items() if value is not None}


class Workload:
    """Takes random steps, and knows what the cluster has acknowledged."""

    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.rng = rng
        self.numbers = itertools.count(1)
        self.committed, self.start_offsets, self.topic_ids, self.offsets = {}, {}, {}, {}
        # A follower of Kafka misses the tombstones that are removed while it is away.
        configs = TOPIC_CONFIGS | {"delete.retention.ms": 3000 if len(cluster.nodes) == 1 else 86400000}
        self.configs = [{"name": name, "value": str(value)} for name, value in configs.items()]
        for topic in POLICIES:
            self.create(topic)
        for key_type, topic in enumerate((OFFSETS, STATES)):
            cluster.ask(None, "FindCoordinator", 3, key="any", key_type=key_type)
            resource = {"resource_type": 2, "resource_name": topic, "configs": self.configs}
            cluster.ask(None, "IncrementalAlterConfigs", 1, "responses", resources=[resource])
        self.producers = [Producer(cluster), Producer(cluster, "shared-epochs", 1), Producer(cluster, "own-epochs", 2)]

    def create(self, topic):
        configs = [*self.configs, {"name": "cleanup.policy", "value": POLICIES[topic]}]
        new = dict(name=topic, num_partitions=1, replication_factor=len(self.cluster.nodes), configs=configs)
        self.cluster.ask(None, "CreateTopics", 7, "topics", KafkaError.TOPIC_ALREADY_EXISTS, topics=[new])
        self.topic_ids[topic] = self.cluster.ask(None, "Metadata", 12, "topics", topics=[{"name": topic}]).topic_id
        self.committed[topic], self.start_offsets[topic] = [], 0

    def step(self):
        steps = [self.produce, self.commit_offset, self.end, self.move, self.delete_records, self.recreate]
        producer = self.rng.choice(self.producers)
        self.rng.choices(steps, weights=[50, 15, 20, 2, 2, 0.5])[0](producer)
        if not producer.name:
            self.end(producer)

    def produce(self, producer):
        # Some keys are written all the time, and others so rarely that their records stay in the oldest segments.
        keys = [b"%d" % self.rng.randrange(self.rng.choice([4, 300])) for _ in range(self.rng.randint(1, 3))]
        values = [None if self.rng.random() < 0.2 else b"%040d" % next(self.numbers) for _ in keys]
        producer.produce(self.rng.choice(list(POLICIES)), list(zip(keys, values)))

    def commit_offset(self, producer):
        producer.commit_offset(f"group-{self.rng.randrange(20)}", next(self.numbers))

    def end(self, producer):
        commit = not producer.name or self.rng.random() < 0.7
        records, offsets = producer.end(commit)
        if commit:
            for topic, record in records:
                self.committed[topic].append(record)
            # The offset that was written last counts, not the one that was committed last.
            self.offsets |= {group: max(offset, self.offsets.get(group, -1)) for group, offset in offsets.items()}

    def move(self, _):
        victim = self.cluster.victim
        path = str(victim.dir / self.rng.choice(["data", "data2"]))
        topics = [{"name": self.rng.choice(ALL_TOPICS), "partitions": [0]}]
        self.cluster.send(victim.id, "AlterReplicaLogDirs", 2, dirs=[{"path": path, "topics": topics}])

    def first_open_offset(self, topic):
        return min(
            (record[0] for producer in self.producers for name, record in producer.records if name == topic),
            default=None,
        )

    def delete_records(self, _):
        topic = self.rng.choice(["plain", "both"])
        records = sorted(self.committed[topic])
        if len(records) > 150:
            offset = min(records[-self.rng.randint(50, 150)][0], self.first_open_offset(topic) or sys.maxsize)
            topics = [{"name": topic, "partitions": [{"offset": offset}]}]
            self.cluster.ask(topic, "DeleteRecords", 2, "topics partitions", timeout_ms=20_000, topics=topics)
            self.committed[topic] = [record for record in records if record[0] >= offset]
            self.start_offsets[topic] = offset

    def recreate(self, _):
        # A topic with two replicas needs both brokers.
        if self.cluster.is_victim_away:
            return
        for producer in self.producers:
            self.end(producer)
            producer.begin_epoch()
        old = self.topic_ids["brief"]
        request = dict(timeout_ms=20_000, topics=[{"topic_id": old}])
        self.cluster.ask(None, "DeleteTopics", 6, "responses", KafkaError.UNKNOWN_TOPIC_ID, **request)
        for _ in attempts(lambda: "the deleted topic is still there"):
            responses = [self.cluster.send(node.id, "Metadata", 12, topics=None) for node in self.cluster.nodes]
            if all(response and old not in [topic.topic_id for topic in response.topics] for response in responses):
                break
        self.create("brief")

    def read_committed(self, topic):
        """The records that a `read_committed` consumer gets, the last stable offset, and the high watermark."""
        records, offset = [], self.start_offsets[topic]
        while True:
            topics = [{"topic": topic, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 20}]}]
            fetched = self.cluster.ask(topic, "Fetch", 11, "responses partitions", isolation_level=1, topics=topics)
            listed = sorted((aborted.first_offset, aborted.producer_id) for aborted in fetched.aborted_transactions)
            aborting = set()
            first = offset
            for batch in decode_batches(fetched.records):
                while listed and listed[0][0] <= batch.last_offset:
                    aborting.add(listed.pop(0)[1])
                if batch.attributes & CONTROL:
                    if any(key == bytes(4) for _, key, _ in batch.records()):  # an ABORT marker
                        aborting.discard(batch.producer_id)
                elif batch.producer_id not in aborting:
                    records += [record for record in batch.records() if record[0] >= first]
                offset = batch.last_offset + 1
            if offset == first:
                return records, fetched.last_stable_offset, fetched.high_watermark

    def wrong_records(self, topic):
        records, stable, end = self.read_committed(topic)
        first_open = self.first_open_offset(topic)
        if stable != (end if first_open is None else first_open):
            return f"{topic} is stable up to {stable} of {end}, and its first open transaction is at {first_open}"
        expected = sorted(record for record in self.committed[topic] if first_open is None or record[0] < first_open)
        if POLICIES[topic] == "delete":
            missing = set(expected) - set(records)
        else:
            missing = latest_values(expected).items() ^ latest_values(records).items()
        unexpected = set(records) - set(expected)
        return (missing or unexpected) and f"{topic} differs in {sorted(missing)[:5]}, and has {sorted(unexpected)[:5]}"

    def wrong_offsets(self):
        for name, offset in self.offsets.items():
            group = {"group_id": name, "topics": [{"name": "plain", "partition_indexes": [0]}]}
            fetched = self.cluster.ask(OFFSETS, "OffsetFetch", 8, "groups", groups=[group], require_stable=True)
            partition = fetched.topics[0].partitions[0]
            is_pending = any(name in producer.offsets for producer in self.producers)
            expected = (KafkaError.UNSTABLE_OFFSET_COMMIT, -1) if is_pending else (0, offset)
            if (partition.error_code, partition.committed_offset) != expected:
                return f"{name} has {partition} instead of {expected}"
        return None

    def verify(self):
        """Compares the victim with what was acknowledged. Retries, since markers follow the response to EndTxn."""
        for topic in ALL_TOPICS:
            self.cluster.make_leader(topic, self.cluster.victim.id)
        wrong = None
        for _ in attempts(lambda: wrong, 60):
            wrong = next(filter(None, map(self.wrong_records, POLICIES)), None) or self.wrong_offsets()
            self.cluster.check_log()
            if not wrong:
                return
