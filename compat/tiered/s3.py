"""Ottla's brokers with a real S3 server: crashes of both under load, removal of leftovers, and wrong settings."""
import base64, collections, contextlib, json, pathlib, random, re, signal, tempfile, threading

from node import Link, free_ports
from tiered.harness import BROKER, EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIMEOUT, TieredCluster, eventually, expect, run_scenarios
from tiered.seaweed import ACCESS_KEY, BUCKET, REGION, SECRET, Seaweed, aws_environment
from wire import Reader

COPY_STARTED, COPY_FINISHED = 0, 1
SUFFIXES = ["indexes", "log", "rsm-manifest"]
MULTIPART_SEGMENT_BYTES = 10 << 20


def run(options):
    with tempfile.TemporaryDirectory(prefix="seaweed-") as folder, Seaweed(pathlib.Path(folder)) as store:
        run_scenarios(options, [aivens_settings_work, wrong_settings_give_one_error_and_lose_nothing], options, store, at_once=2)
        with contextlib.closing(Proxy(free_ports(), store.port)) as proxy:
            with S3Cluster("crashes", options, store, [f"ottla.remote.storage.url=s3://{BUCKET}/crashes"], aws_environment(proxy.port), size=3) as cluster:
                run_scenarios(options, [unfinished_copies_are_removed, a_topic_deleted_during_an_outage_is_removed, crashes_lose_no_record], cluster, proxy)


class Proxy(Link):
    """A link to the store that can drop the upload of manifests, which is the last step of a copy."""
    drops_manifests = False

    def pump(self, one, other):
        with contextlib.suppress(OSError):
            while (data := one.recv(65536)) and not (self.drops_manifests and re.match(rb"PUT \S+\.rsm-manifest", data)):
                other.sendall(data)
        self.end(one, other)


class S3Cluster(TieredCluster):
    """A cluster whose name is its prefix in the bucket."""

    def __init__(self, name, options, store, properties, environment, size=1):
        self.store, self.environment = store, environment
        metadata = [f"rlmm.config.remote.log.metadata.topic.{setting}" for setting in (f"replication.factor={size}", f"min.isr={min(size, 2)}")]
        super().__init__(name, options, ["ottla"] * size, [*properties, *metadata, "ottla.remote.storage.timeout.ms=10000", "broker.session.timeout.ms=3000"])

    def objects(self, partition):
        keys = [key.split("/") for key in self.store.objects(f"{self.name}/{partition.topic}-")]
        return sorted(name for _, _, index, name in keys if index == str(partition.index))

    def segment_states(self):
        """The latest state of each segment id in `__remote_log_metadata`."""
        states = {}
        for message in (message for index in range(3) for message in self.consume("__remote_log_metadata", index)):
            record = Reader(message.value())
            _, kind, _ = record.read(3)
            if kind < 2:  # A new segment, or an update. Both begin with the topic's name and id, the partition, and no tagged fields.
                record.read(record.varint() - 1 + 16 + 4 + 1)
                states[base64.urlsafe_b64encode(record.read(16)).decode().rstrip("=")] = message.value()[-2] if kind else COPY_STARTED
        return states

    def audit(self):
        """Returns the objects that finished copies lack, and the objects that belong to no finished copy."""
        expected = {f"{id}.{suffix}" for id, state in self.segment_states().items() if state == COPY_FINISHED for suffix in SUFFIXES}
        found = {key.rsplit("/", 1)[1][21:] for key in self.store.objects(f"{self.name}/")}
        return sorted(expected - found), sorted(found - expected)

    def is_tidy(self):
        eventually("missing and left-over objects", self.audit, ([], []))

    def logged_errors(self):
        return [line for broker in self.brokers for line in broker.log().splitlines() if "ERROR" in line]

    def hides(self, secret):
        assert secret not in repr(self.configs(BROKER, 1, at=1)), "DescribeConfigs shows the secret"
        expect("logs that show the secret", [process.name for process in self.processes if secret in process.log()], [])


def aivens_settings(store, prefix, secret):
    plugin = {"storage.backend.class": "io.aiven.kafka.tieredstorage.storage.s3.S3Storage", "key.prefix": f"{prefix}/", "chunk.size": 500,
              "storage.s3.bucket.name": BUCKET, "storage.s3.region": REGION, "storage.s3.endpoint.url": f"http://127.0.0.1:{store.port}",
              "storage.s3.path.style.access.enabled": "true", "storage.aws.access.key.id": ACCESS_KEY, "storage.aws.secret.access.key": secret}
    return ["remote.log.storage.system.enable=true", "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
            "remote.log.storage.manager.class.path=/unused/*", "remote.log.metadata.manager.listener.name=PLAINTEXT",
            *(f"rsm.config.{key}={value}" for key, value in plugin.items())]


def aivens_settings_work(options, store):
    with S3Cluster("aiven", options, store, aivens_settings(store, "aiven", SECRET), {}) as cluster:
        log = cluster.partition(1)
        log.write_and_tier(3)
        log.is_readable()
        log.is_searchable()
        keys = sorted(store.objects("aiven/"))
        expect("keys", [re.sub(r"-[\w-]{22}", "-ID", key) for key in keys], [f"aiven/{log.topic}-ID/0/{0:020}-ID.{suffix}" for suffix in SUFFIXES])
        indexes, segment, manifest = (store.request("GET", key) for key in keys)
        manifest = json.loads(manifest)
        expect("sizes of chunks and segment", [manifest["chunkIndex"][size] for size in ("originalChunkSize", "originalFileSize")], [500, len(segment)])
        expect("size of the indexes", sum(index["size"] for index in manifest["segmentIndexes"].values() if index), len(indexes))
        cluster.hides(SECRET)


def wrong_settings_give_one_error_and_lose_nothing(options, store):
    wrong = "n0t-the-right-one"
    for name, properties, environment, cause in [
            ("environment", [f"ottla.remote.storage.url=s3://{BUCKET}/environment"], aws_environment(store.port, wrong), "credentials"),
            ("plugin", aivens_settings(store, "plugin", wrong), {}, "credentials"),
            ("typo", ["ottla.remote.storage.url=s3://absent/typo"], aws_environment(store.port), "bucket")]:
        with S3Cluster(name, options, store, properties, environment) as cluster:
            logs = cluster.topic([1], [1])
            for log in logs:
                log.write(5)
            eventually(f"{name}: an error is logged", lambda: bool(cluster.logged_errors()))
            # Retention on another topic shows that the broker has had time to retry, and to delete segments.
            witness = cluster.partition(1, configs={"remote.storage.enable": "false", "retention.bytes": 1})
            for _ in range(5):
                witness.write_and_tier(3)
            for log in logs:
                expect(f"{name}: local start and last tiered offset", (log.offset(EARLIEST_LOCAL), log.offset(LATEST_TIERED)), (0, -1))
                log.is_readable()
            errors = cluster.logged_errors()
            assert len(errors) == 1 and cause in errors[0].lower(), f"{name}: expected one error about the {cause}, found {errors}"
            cluster.hides(wrong)
            cluster.hides(SECRET)


def unfinished_copies_are_removed(cluster, proxy):
    # Another broker must tidy up the first partition, and the restarted one the second.
    logs = cluster.topic([1, 2, 3]) + cluster.topic([1])
    proxy.drops_manifests = True
    try:
        for log in logs:
            log.write(5)
        for log in logs:
            eventually("a part of the copy is in the bucket", lambda: bool(cluster.objects(log)))
            expect("local start before a copy has finished", log.offset(EARLIEST_LOCAL), 0)
        with cluster.stopped(1, how=signal.SIGKILL):
            proxy.drops_manifests = False
    finally:
        proxy.drops_manifests = False
    for log in logs:
        log.write_and_tier(2)
    cluster.is_tidy()
    for log in logs:
        log.is_readable()


def a_topic_deleted_during_an_outage_is_removed(cluster, proxy):
    log = cluster.partition(2, 3)
    log.write_and_tier(5)
    proxy.cut()
    try:
        cluster.delete_topic(log.topic)
        eventually("local segments", lambda: log.local_segments(2), [])
        with cluster.stopped(2, how=signal.SIGKILL):
            expect("remote segments during the outage", log.remote_segments(), [0, 2])
    finally:
        proxy.repair()
    log.has_remote_segments()
    cluster.is_tidy()


class Load(threading.Thread):
    """Writes with acks=all during a `with` block. `sizes` has the size of the records of each partition."""

    def __init__(self, cluster, sizes):
        super().__init__(daemon=True)
        self.cluster, self.sizes, self.ended = cluster, sizes, threading.Event()
        self.offsets, self.errors = {log: [] for log in sizes}, []

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.join(TIMEOUT)

    def value(self, log, number):
        return random.Random(f"{log} {number}").randbytes(self.sizes[log])

    def run(self):
        producer, sent = self.cluster.producer(), collections.Counter()
        while not self.ended.wait(0.02):  # Limits the rate.
            for log in (log for log in self.sizes if sent[log] - len(self.offsets[log]) < 5):
                producer.produce(log.topic, self.value(log, sent[log]), partition=log.index,
                                 on_delivery=lambda error, message, log=log: self.errors.append(error) if error else self.offsets[log].append(message.offset()))
                sent[log] += 1
            producer.poll(0)
        producer.flush(TIMEOUT)

    def goes_on(self, when, records=50):
        goals = {log: len(offsets) + records for log, offsets in self.offsets.items()}
        eventually(f"stalled partitions and errors {when}", lambda: [str(log) for log in goals if len(self.offsets[log]) < goals[log]] + self.errors, [])

    def is_readable(self, log, start=0):
        """Each record must be at the offset of its number, because the only producer is idempotent."""
        acknowledged, offset = len(self.offsets[log]), start
        for message in self.cluster.consume(log.topic, log.index, start):
            assert (message.offset(), message.value()) == (offset, self.value(log, offset)), f"record {offset} of {log} is wrong or missing"
            offset += 1
            if offset >= acknowledged and self.is_alive():
                break
        assert offset >= acknowledged, f"{log} has {offset} of {acknowledged} acknowledged records"


def crashes_lose_no_record(cluster, proxy):
    store = cluster.store
    small = cluster.topic([1, 2, 3], [2, 3, 1], [3, 1, 2], configs={"internal.segment.bytes": 50_000, "min.insync.replicas": 2})
    large = cluster.partition(1, 2, 3, configs={"internal.segment.bytes": MULTIPART_SEGMENT_BYTES, "min.insync.replicas": 2})

    def copies_go_on(when, logs=small):
        for log, end in [(log, log.offset(LATEST)) for log in logs]:
            eventually(f"{log} is tiered {when}", lambda: log.offset(EARLIEST_LOCAL) > end)

    with Load(cluster, dict.fromkeys(small, 1000) | {large: 40_000}) as load:
        copies_go_on("at first")
        for victims in [1], [2], [3, 1]:
            with cluster.stopped(*victims, how=signal.SIGKILL):
                if len(victims) == 1:
                    load.goes_on(f"without broker {victims}")
                    copies_go_on(f"without broker {victims}")

        errors = cluster.logged_errors()
        store.process.send_signal(signal.SIGSTOP)
        try:
            load.goes_on("while the store is suspended")
            for log in small:
                log.fetch(0)  # A read of the tier must get some answer, and must not hold up reads of the tail.
                load.is_readable(log, log.offset(EARLIEST_LOCAL))
            eventually("a broker reports that the store does not answer", lambda: cluster.logged_errors() != errors)
        finally:
            store.process.send_signal(signal.SIGCONT)
        copies_go_on("after the suspension")

        with store_killed(cluster, proxy):
            cluster.broker(2).stop(signal.SIGKILL)
            load.goes_on("without the store and a broker")
            cluster.broker(2).start()
            cluster.serves(TIMEOUT)
        cluster.all_in_sync()
        copies_go_on("after the store's restart", [*small, large])

    expect("failed writes", load.errors, [])
    cluster.is_tidy()
    for log in load.sizes:
        load.is_readable(log)
    # The ETag of a multipart upload ends with the number of parts.
    assert any("-" in etag for etag in store.objects(f"{cluster.name}/{large.topic}-").values()), "no segment was uploaded in parts"
    for log in small[0], large:
        cluster.delete_topic(log.topic)
        eventually("objects of the deleted topic", lambda: store.objects(f"{cluster.name}/{log.topic}-"), {})
    cluster.hides(SECRET)


@contextlib.contextmanager
def store_killed(cluster, proxy):
    """Kills the store, and starts it after the block.

    SeaweedFS may lose acknowledged writes when it is killed. So the brokers are cut off first, which looks the same to them. An object that is
    missing then is their fault. One that is missing only after the restart is the store's fault, and is put back.
    """
    store = cluster.store
    proxy.cut()
    expect("objects that finished copies lack", cluster.audit()[0], [])
    backup = {key: store.request("GET", key) for key in store.objects(f"{cluster.name}/")}
    store.kill()
    yield
    store.start()
    for key, content in backup.items():
        if content is not None and store.request("GET", key) != content:
            print(f"SeaweedFS has lost {key}; putting it back", flush=True)
            eventually(f"{key} is put back", lambda: store.request("PUT", key, content) is not None)
    proxy.repair()
