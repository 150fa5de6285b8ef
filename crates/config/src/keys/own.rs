//! Broker keys that are not in Kafka's table: Ottla's own, which begin with `ottla.`, and those of the authorizer.

use crate::key::keys;

keys! { OWN:
    "ottla.audit.log.file" String = null, Any, Medium, ReadOnly,
        "File to which the node appends a line of JSON for each authentication, denied request and administrative change. If unset, there is no audit log.";
    "ottla.auto.format.enable" Boolean = "false", Any, Medium, ReadOnly,
        "Whether a node with empty log directories formats them automatically. It contacts the controllers, and joins their cluster or forms a new one with them.";
    "ottla.fast.failover.enable" Boolean = "true", Any, Medium, ReadOnly,
        "Whether a controller fences a broker as soon as the broker's process exits.";
    "ottla.group.rebalance.warning.ms" Int = "30000", AtLeast(1), Low, ReadOnly,
        "How long a rebalance can take before the broker logs a warning that names the member it is waiting for.";
    "ottla.quorum.lost.voters" List = "", Any, Low, ReadOnly,
        "Directory ids of voters that are permanently lost. The only remaining voter then continues without them.";
    "ottla.http.listener" String = null, Any, High, ReadOnly,
        "Address of the web UI, the metrics and the health checks, as PORT, HOST:PORT or https://HOST:PORT.";
    "ottla.http.ui.enable" Boolean = "true", Any, High, ReadOnly,
        "Whether ottla.http.listener serves the web UI. With false, it serves only /metrics, /health and /ready.";
    "ottla.http.client.listener.name" String = null, Any, Low, ReadOnly,
        "Listener through which the web UI connects to the brokers. If unset, one is chosen automatically.";
    "ottla.http.writes" Boolean = null, Any, Medium, ReadOnly,
        "Whether the web UI may make changes. If unset, it may do so only when it listens on a loopback address.";
    "ottla.http.allowed.hosts" List = "", Any, Low, ClusterWide,
        "Additional host names under which the web UI, the schema registry and the test controls accept requests.";
    "ottla.logging.format" String = "text", OneOfAnyCase(&["text", "json"]), Low, ReadOnly,
        "Format of the node's log output: text or json.";
    "ottla.logging.level" String = null, LogLevels, Low, ReadOnly,
        "Log levels at startup, such as WARN,state.change.logger=DEBUG. Defaults to RUST_LOG if that is set, and otherwise to INFO.";
    "ottla.logging.requests.enable" Boolean = "false", Any, Low, ClusterWide,
        "Whether every client request is logged. Records and credentials are omitted.";
    "ottla.logging.requests.client.id" String = null, Any, Low, ClusterWide,
        "Limits the request log to this client id.";
    "ottla.logging.requests.failed" Boolean = "false", Any, Low, ClusterWide,
        "Limits the request log to requests with an error, and to slow ones if ottla.logging.requests.slow.ms is set.";
    "ottla.logging.requests.slow.ms" Long = null, AtLeast(0), Low, ClusterWide,
        "Limits the request log to requests that took at least this long, and to failed ones if ottla.logging.requests.failed is set.";
    "ottla.log.dir.max.cold.reads" Int = "20", AtLeast(0), Low, ReadOnly,
        "How many reads of records that are not in the page cache run at once in each log directory; 0 means no limit.";
    "ottla.log.dir.reserved.bytes" Long = null, AtLeast(0), Low, ClusterWide,
        "Free space in each log directory that producers cannot use. Defaults to 1% of the disk, between 32 MiB and 1 GiB, but at most an eighth of the disk.";
    "ottla.log.dir.stall.timeout.ms" Int = "1500", AtLeast(0), Low, ClusterWide,
        "How long a disk can go without completing a write before other brokers take over its partitions; 0 means no limit.";
    "ottla.log.dir.throttle.enable" Boolean = "true", Any, Low, ClusterWide,
        "Whether a broker paces its own disk writes and throttles the busiest writers when a disk is saturated. With false, it leaves all writes to the kernel, as Kafka does.";
    "ottla.log.recovery.point.bytes" Long = "33554432", AtLeast(1), Low, ReadOnly,
        "Bytes after which a log is flushed and gets a new recovery point, which limits what is read after a crash.";
    "ottla.log.recovery.point.interval.ms" Long = "60000", AtLeast(0), Low, ReadOnly,
        "Time after which a log that is idle or written more slowly gets a new recovery point; 0 turns off all recovery points inside segments.";
    "ottla.log.scrub.bytes.per.second" Long = "8388608", AtLeast(0), Low, ReadOnly,
        "Rate at which a broker reads its replicated logs to detect corruption; 0 turns scrubbing off.";
    "ottla.log.scrub.interval.ms" Long = "604800000", AtLeast(0), Low, ReadOnly,
        "Time from the start of one scrub to the start of the next; 0 means only once after startup.";
    "ottla.metrics.kafka.exporter.enable" Boolean = "true", Any, Low, ClusterWide,
        "Whether /metrics has the series that kafka_exporter also serves, such as kafka_consumergroup_lag.";
    "ottla.metrics.max.partition.series" Int = "100000", AtLeast(0), Low, ClusterWide,
        "Maximum number of series with a partition label for each metric.";
    "ottla.telemetry.otlp.endpoint" String = null, Any, Low, ReadOnly,
        "URL of the OpenTelemetry collector to which the metrics of clients are sent.";
    "ottla.remote.storage.url" String = null, Any, Medium, ReadOnly,
        "Where tiered storage keeps its segments, as file:///path or s3://bucket/prefix. Setting it also enables tiered storage.";
    "ottla.remote.storage.memory.bytes" Long = null, Any, Low, ReadOnly,
        "Total memory for uploads and remote reads, at least 16 MiB. Each gets half. Defaults to 160 MiB, or less in a small container.";
    "ottla.remote.storage.timeout.ms" Long = "30000", Any, Low, ReadOnly,
        "Time limit for each call to remote storage.";
    "ottla.schema.registry.listeners" List = "", Any, Medium, ReadOnly,
        "Addresses of the schema registry, as HOST:PORT or https://HOST:PORT. If empty, the registry is off.";
    "ottla.schema.registry.authentication" String = "listener", Any, Medium, ReadOnly,
        "How registry clients authenticate: as on a Kafka listener (listener), as SCRAM users (basic), or not at all (none).";
    "ottla.schema.registry.client.listener.name" String = null, Any, Low, ReadOnly,
        "Kafka listener whose users and certificates the registry shares. Defaults to a listener that requires authentication.";
    "ottla.schema.registry.max.bytes" Long = null, AtLeast(1), Low, ClusterWide,
        "Memory that all schemas may use on each broker. The default is 1 GiB, or an eighth of the memory limit if that is less.";
    "ottla.schema.registry.subject.max.bytes" Long = null, AtLeast(1), Low, ClusterWide,
        "Memory that the versions of one subject may use. The default is an eighth of ottla.schema.registry.max.bytes.";
    "ottla.ssl.keystore.key.location" String = null, Any, Medium, PerBroker,
        "Private key file of a PEM key store, if the key is not in the certificate file.";
    "ottla.sasl.oauthbearer.unsecured.enable" Boolean = "false", Any, Low, ReadOnly,
        "Whether listeners without a validator accept unsigned OAUTHBEARER tokens, as Kafka does. Use it only for tests.";
    "super.users" String = "", Any, Medium, ReadOnly,
        "Principals to which ACLs do not apply, separated by semicolons. As in Kafka, a dynamic change is stored but has no effect.";
    "allow.everyone.if.no.acl.found" String = "false", Any, Medium, ReadOnly,
        "Whether all users may use a resource that has no ACL.";
}
