"""Ottla's brokers with a real S3 server: crashes of both under load, removal of leftovers, and wrong settings."""

import base64
import collections
import contextlib
import functools
import json
import re
import signal
import time

import pytest

from harness import Proxy, wait_for_value, wait_until
from harness.load import Load
from harness.load.records import assert_number, value_of
from harness.seaweed import ACCESS_KEY, BUCKET, REGION, SECRET, SeaweedFS, aws_environment
from harness.wire import Reader
from support import tiered
from support.tiered import BROKER, EARLIEST_LOCAL, LATEST, LATEST_TIERED, METADATA_TOPIC, TIMEOUT, TieredCluster

pytestmark = pytest.mark.needs("weed")

URL = "ottla.remote.storage.url"
COPY_STARTED, COPY_FINISHED = 0, 1
SUFFIXES = ["indexes", "log", "rsm-manifest"]
MULTIPART_SEGMENT_BYTES = 10 << 20


@pytest.fixture(scope="module")
def store():
    with SeaweedFS() as store:
        yield store


@pytest.fixture
def proxy(store, enter):
    return enter(contextlib.closing(Proxy(store.port)))


@pytest.fixture
def cluster(store, proxy, enter):
    name = f"cluster{proxy.port}"
    return enter(S3Cluster(name, store, {URL: f"s3://{BUCKET}/{name}"}, aws_environment(proxy.port), size=3))


class S3Cluster(TieredCluster):
    """A cluster whose name is its prefix in the bucket."""

    def __init__(self, name, store, settings, env, size=1):
        self.name = name
        self.store = store
        metadata = {f"{METADATA_TOPIC}.replication.factor": size, f"{METADATA_TOPIC}.min.isr": min(size, 2)}
        timeouts = {"ottla.remote.storage.timeout.ms": 10000, "broker.session.timeout.ms": 3000}
        super().__init__(size, settings=tiered.SETTINGS | metadata | timeouts | settings, env=env)

    def objects(self, partition):
        keys = [key.split("/") for key in self.store.objects(f"{self.name}/{partition.topic}-")]
        return sorted(name for _, _, index, name in keys if index == str(partition.index))

    def segment_states(self):
        """The latest state of each segment id in `__remote_log_metadata`."""
        states = {}
        for message in (message for index in range(3) for message in self.messages("__remote_log_metadata", index)):
            record = Reader(message.value())
            _, kind, _ = record.read(3)
            # A new segment and an update both begin with the topic's name and id, the partition, and no tagged fields.
            if kind < 2:
                record.read(record.varint() - 1 + 16 + 4 + 1)
                id = base64.urlsafe_b64encode(record.read(16)).decode().rstrip("=")
                states[id] = message.value()[-2] if kind else COPY_STARTED
        return states

    def audit(self):
        """Returns the objects that finished copies lack, and the objects that belong to no finished copy."""
        finished = [id for id, state in self.segment_states().items() if state == COPY_FINISHED]
        expected = {f"{id}.{suffix}" for id in finished for suffix in SUFFIXES}
        found = {key.rsplit("/", 1)[1][21:] for key in self.store.objects(f"{self.name}/")}
        return sorted(expected - found), sorted(found - expected)

    def wait_until_tidy(self):
        wait_for_value(self.audit, ([], []))

    def logged_errors(self):
        return [line for broker in self.brokers for line in broker.log().splitlines() if "ERROR" in line]

    def assert_hides(self, secret):
        assert secret not in repr(self.configs(BROKER, 1, self.node(1))), "DescribeConfigs shows the secret"
        assert [node for node in self.nodes if secret in node.log()] == []


def aivens_settings(store, prefix, secret):
    plugin = {
        "storage.backend.class": "io.aiven.kafka.tieredstorage.storage.s3.S3Storage",
        "key.prefix": f"{prefix}/",
        "chunk.size": 500,
        "storage.s3.bucket.name": BUCKET,
        "storage.s3.region": REGION,
        "storage.s3.endpoint.url": store.url,
        "storage.s3.path.style.access.enabled": "true",
        "storage.aws.access.key.id": ACCESS_KEY,
        "storage.aws.secret.access.key": secret,
    }
    return tiered.plugin_settings("io.aiven.kafka.tieredstorage.RemoteStorageManager", "/unused/*", plugin)


def test_aivens_settings_work(store):
    with S3Cluster("aiven", store, aivens_settings(store, "aiven", SECRET), {}) as cluster:
        log = cluster.partition(1)
        log.write_and_tier(3)
        log.assert_readable()
        log.assert_searchable()
        keys = sorted(store.objects("aiven/"))
        expected = [f"aiven/{log.topic}-ID/0/{0:020}-ID.{suffix}" for suffix in SUFFIXES]
        assert [re.sub(r"-[\w-]{22}", "-ID", key) for key in keys] == expected
        indexes, segment, manifest = (store.get(key) for key in keys)
        manifest = json.loads(manifest)
        assert [manifest["chunkIndex"][size] for size in ("originalChunkSize", "originalFileSize")] == [
            500,
            len(segment),
        ]
        assert sum(index["size"] for index in manifest["segmentIndexes"].values() if index) == len(indexes)
        cluster.assert_hides(SECRET)


@pytest.mark.parametrize("mistake", ["environment", "plugin", "bucket"])
def test_wrong_settings_give_one_error_and_lose_nothing(store, mistake, enter):
    wrong = "n0t-the-right-one"
    settings, env, cause = {
        "environment": ({URL: f"s3://{BUCKET}/environment"}, aws_environment(store.port, wrong), "credentials"),
        "plugin": (aivens_settings(store, "plugin", wrong), {}, "credentials"),
        "bucket": ({URL: "s3://absent/typo"}, aws_environment(store.port), "bucket"),
    }[mistake]
    cluster = enter(S3Cluster(mistake, store, settings, env))
    logs = cluster.topic([1], [1])
    for log in logs:
        log.write(5)
    wait_until(cluster.logged_errors, "an error is logged")
    # Retention on another topic shows that the broker has had time to retry, and to delete segments.
    witness = cluster.partition(1, configs={"remote.storage.enable": "false", "retention.bytes": 1})
    for _ in range(5):
        witness.write_and_tier(3)
    for log in logs:
        assert (log.offset(EARLIEST_LOCAL), log.offset(LATEST_TIERED)) == (0, -1)
        log.assert_readable()
    [error] = cluster.logged_errors()
    assert cause in error.lower()
    cluster.assert_hides(wrong)
    cluster.assert_hides(SECRET)


def test_unfinished_copies_are_removed(cluster, proxy):
    # Another broker must tidy up the first partition, and the restarted one the second.
    logs = cluster.topic([1, 2, 3]) + cluster.topic([1])
    # The upload of the manifest is the last step of a copy.
    proxy.allows = lambda data: not re.match(rb"PUT \S+\.rsm-manifest", data)
    for log in logs:
        log.write(5)
    for log in logs:
        wait_until(lambda: cluster.objects(log), "a part of the copy is in the bucket")
        assert log.offset(EARLIEST_LOCAL) == 0
    with cluster.stopped(1, sig=signal.SIGKILL):
        proxy.allows = lambda data: True
    for log in logs:
        log.write_and_tier(2)
    cluster.wait_until_tidy()
    for log in logs:
        log.assert_readable()


def test_a_topic_deleted_during_an_outage_is_removed(cluster, proxy):
    log = cluster.partition(2, 3)
    log.write_and_tier(5)
    with proxy.cut():
        cluster.delete_topic(log.topic)
        wait_for_value(lambda: log.local_segments(2), [])
        with cluster.stopped(2, sig=signal.SIGKILL):
            assert log.remote_segments() == [0, 2]
    log.wait_for_remote_segments()
    cluster.wait_until_tidy()


class TierLoad(Load):
    """Writes numbered records with acks=all. `sizes` has the size of the records of each partition."""

    exit_timeout = TIMEOUT

    def __init__(self, cluster, sizes):
        super().__init__()
        self.cluster = cluster
        self.sizes = sizes
        self.acknowledged = collections.Counter()
        self.errors = []
        self.is_writing = True
        self._start("the writer", self._write)

    def _write(self, goes_on):
        producer, sent = self.cluster.producer(), collections.Counter()
        while goes_on():
            time.sleep(0.02)  # Limits the rate.
            for log in (log for log in self.sizes if sent[log] - self.acknowledged[log] < 5):
                report = functools.partial(self.on_delivery, log)
                value = value_of(log.topic, log.index, sent[log], self.sizes[log])
                producer.produce(log.topic, value, str(sent[log]), log.index, on_delivery=report)
                sent[log] += 1
            producer.poll(0)
        producer.flush(TIMEOUT)
        self.is_writing = False

    def on_delivery(self, log, error, _):
        if error:
            self.errors.append(error)
        else:
            self.acknowledged[log] += 1

    def wait_for_writes(self):
        goals = {log: self.acknowledged[log] + 50 for log in self.sizes}
        wait_for_value(lambda: [str(log) for log in goals if self.acknowledged[log] < goals[log]] + self.errors, [])

    def assert_readable(self, log, start=0):
        """Each record must be at the offset of its number, because the only producer is idempotent."""
        acknowledged, offset = self.acknowledged[log], start
        for message in self.cluster.messages(log.topic, log.index, start):
            assert_number(message, offset, self.sizes[log])
            offset += 1
            if offset >= acknowledged and self.is_writing:
                break
        assert offset >= acknowledged, f"{log} has {offset} of {acknowledged} acknowledged records"


@pytest.mark.slow
def test_crashes_lose_no_record(cluster, proxy, store):
    durable = {"min.insync.replicas": 2}
    small = cluster.topic([1, 2, 3], [2, 3, 1], [3, 1, 2], configs={"internal.segment.bytes": 50_000} | durable)
    large = cluster.partition(1, 2, 3, configs={"internal.segment.bytes": MULTIPART_SEGMENT_BYTES} | durable)

    def wait_for_copies(logs=small):
        for log, end in [(log, log.offset(LATEST)) for log in logs]:
            wait_until(lambda: log.offset(EARLIEST_LOCAL) > end, f"{log} is tiered")

    with TierLoad(cluster, dict.fromkeys(small, 1000) | {large: 40_000}) as load:
        wait_for_copies()
        for victims in [1], [2], [3, 1]:
            with cluster.stopped(*victims, sig=signal.SIGKILL):
                if len(victims) == 1:
                    load.wait_for_writes()
                    wait_for_copies()

        errors = cluster.logged_errors()
        with store.paused():
            load.wait_for_writes()
            for log in small:
                log.fetch(0)  # A read of the tier must get some answer, and must not hold up reads of the tail.
                load.assert_readable(log, log.offset(EARLIEST_LOCAL))
            wait_until(lambda: cluster.logged_errors() != errors, "a broker reports that the store does not answer")
        wait_for_copies()

        with proxy.cut(), store_killed(cluster):
            cluster.node(2).kill()
            load.wait_for_writes()
            cluster.start()
        cluster.wait_until_in_sync()
        wait_for_copies([*small, large])

    assert load.errors == []
    cluster.wait_until_tidy()
    for log in load.sizes:
        load.assert_readable(log)
    # The ETag of a multipart upload ends with the number of parts.
    assert any("-" in etag for etag in store.objects(f"{cluster.name}/{large.topic}-").values())
    for log in small[0], large:
        cluster.delete_topic(log.topic)
        wait_for_value(lambda: store.objects(f"{cluster.name}/{log.topic}-"), {})
    cluster.assert_hides(SECRET)


@contextlib.contextmanager
def store_killed(cluster):
    """Kills the store, and starts it after the block.

    SeaweedFS may lose acknowledged writes when it is killed. So the brokers must be cut off first, which looks the same
    to them. An object that is missing then is their fault. One that is missing only after the restart is put back.
    """
    store = cluster.store
    assert cluster.audit()[0] == []
    backup = {key: store.get(key) for key in store.objects(f"{cluster.name}/")}
    store.kill()
    yield
    store.start()
    for key, content in backup.items():
        if content is not None and store.get(key) != content:
            print(f"SeaweedFS has lost {key}; putting it back", flush=True)
            store.put(key, content)
