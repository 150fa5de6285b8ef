//! Broker keys for identity, request limits, metrics, quotas and delegation tokens.

use crate::key::keys;
use crate::keys::NO_JAVA;

const NO_PURGATORY: &str = "A waiting request is removed when it ends";
const NO_REPORTERS: &str = "There are no reporters; ottla.http.listener serves the metrics";

keys! { GENERAL:
    "node.id" Int = required, AtLeast(0), High, ReadOnly,
        "Id of this node, unique in the cluster.";
    "broker.id" Int = "-1", Any, High, ReadOnly,
        "Older name of node.id; the two must agree when both are set.";
    "broker.rack" String = null, Any, Medium, ReadOnly,
        "Rack or zone of this broker, for the placement of replicas and for fetching from the nearest one.";
    "process.roles" List = required, SomeOf(&["broker", "controller"]), High, ReadOnly,
        "Roles of this process.";
    "auto.create.topics.enable" Boolean = "true", Any, High, ReadOnly,
        "Whether a topic is created when a client first asks for it.";
    "delete.topic.enable" Boolean = "true", Any, High, ReadOnly,
        "Whether topics may be deleted.";
    "message.max.bytes" Int = "1048588", AtLeast(0), High, ClusterWide,
        "Largest record batch that is accepted, after compression.";
    "max.decompressed.message.bytes" Int = "2147483639", Between(1, 2_147_483_639), Newer, ClusterWide,
        "Largest record that is accepted in a compressed batch, after decompression.";
    "fetch.max.bytes" Int = "57671680", AtLeast(1024), Medium, ReadOnly,
        "Maximum number of bytes that one fetch returns, unless its first batch is larger.";
    "max.incremental.fetch.session.cache.slots" Int = "1000", AtLeast(0), Medium, ReadOnly,
        "Incremental fetch sessions kept in memory.";
    "fetch.purgatory.purge.interval.requests" Int = "1000", Any, Medium, ReadOnly,
        "Finished fetches after which the list of waiting ones is purged.",
        NoMeaning(NO_PURGATORY);
    "producer.purgatory.purge.interval.requests" Int = "1000", Any, Medium, ReadOnly,
        "Finished produce requests after which the list of waiting ones is purged.",
        NoMeaning(NO_PURGATORY);
    "delete.records.purgatory.purge.interval.requests" Int = "1", Any, Medium, ReadOnly,
        "Finished deletions after which the list of waiting ones is purged.",
        NoMeaning(NO_PURGATORY);
    "share.fetch.purgatory.purge.interval.requests" Int = "1000", Any, Medium, ReadOnly,
        "Finished share fetches after which the list of waiting ones is purged.",
        NoMeaning(NO_PURGATORY);
    "compression.type" String = "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), High, ClusterWide,
        "Compression of stored batches: a codec, uncompressed, or producer to keep what the producer chose.";
    "compression.gzip.level" Int = "-1", GzipLevel, Medium, ClusterWide,
        "Level for gzip; -1 is the codec's own default.";
    "compression.lz4.level" Int = "9", Between(1, 17), Medium, ClusterWide,
        "Level for lz4.";
    "compression.zstd.level" Int = "3", Between(-131_072, 22), Medium, ClusterWide,
        "Level for zstd.";
    "controlled.shutdown.enable" Boolean = "true", Any, Medium, ReadOnly,
        "Whether a broker hands its leaderships over before it stops.";
    "create.topic.policy.class.name" Class = null, Any, Low, ReadOnly,
        "Class of a policy for new topics.",
        Refused(NO_JAVA, &[]);
    "alter.config.policy.class.name" Class = null, Any, Low, ReadOnly,
        "Class of a policy for changes of configurations.",
        Refused(NO_JAVA, &[]);
    "client.quota.callback.class" Class = null, Any, Low, ReadOnly,
        "Class that decides about quotas.",
        Refused(NO_JAVA, &[]);
    "config.providers" List = "", Names, Low, ClusterWide,
        "Aliases of providers for values written as ${alias:path:key}. Only the providers in the properties file are used.";
    "metric.reporters" List = "org.apache.kafka.common.metrics.JmxReporter", Names, Low, ClusterWide,
        "Classes that report metrics.",
        NoMeaning(NO_REPORTERS);
    "kafka.metrics.reporters" List = "", Names, Low, ReadOnly,
        "Classes of the older metrics library.",
        NoMeaning(NO_REPORTERS);
    "kafka.metrics.polling.interval.secs" Int = "10", AtLeast(1), Low, ReadOnly,
        "Seconds between two polls of the reporters in kafka.metrics.reporters.",
        NoMeaning(NO_REPORTERS);
    "metrics.num.samples" Int = "2", AtLeast(1), Low, ReadOnly,
        "Samples that a rate is computed from.";
    "metrics.recording.level" String = "INFO", Any, Low, ReadOnly,
        "Highest level of the metrics that are recorded.",
        NoMeaning("Ottla has one set of metrics, without levels");
    "metrics.sample.window.ms" Long = "30000", AtLeast(1), Low, ReadOnly,
        "Time that one sample of a metric covers.";
    "telemetry.max.bytes" Int = "1048576", AtLeast(1), Low, ReadOnly,
        "Largest push of client metrics that is accepted, both before and after decompression.";
    "quota.window.num" Int = "11", AtLeast(1), Low, ReadOnly,
        "Samples that client quotas are computed from.";
    "quota.window.size.seconds" Int = "1", AtLeast(1), Low, ReadOnly,
        "Time that one sample of client quotas covers.";
    "replication.quota.window.num" Int = "11", AtLeast(1), Low, ReadOnly,
        "Samples that replication quotas are computed from.";
    "replication.quota.window.size.seconds" Int = "1", AtLeast(1), Low, ReadOnly,
        "Time that one sample of replication quotas covers.";
    "alter.log.dirs.replication.quota.window.num" Int = "11", AtLeast(1), Low, ReadOnly,
        "Samples that quotas for moves between log directories are computed from.";
    "alter.log.dirs.replication.quota.window.size.seconds" Int = "1", AtLeast(1), Low, ReadOnly,
        "Time that one sample of quotas for moves between log directories covers.";
    "controller.quota.window.num" Int = "11", AtLeast(1), Low, ReadOnly,
        "Samples that quotas for controller mutations are computed from.";
    "controller.quota.window.size.seconds" Int = "1", AtLeast(1), Low, ReadOnly,
        "Time that one sample of quotas for controller mutations covers.";
    "delegation.token.secret.key" Password = null, Any, Medium, ReadOnly,
        "Secret that delegation tokens are signed with; the same on all nodes.";
    "delegation.token.max.lifetime.ms" Long = "604800000", AtLeast(1), Medium, ReadOnly,
        "Longest life of a delegation token, renewals included.";
    "delegation.token.expiry.time.ms" Long = "86400000", AtLeast(1), Medium, ReadOnly,
        "Time after which a delegation token must be renewed.";
    "delegation.token.expiry.check.interval.ms" Long = "3600000", AtLeast(1), Low, ReadOnly,
        "Time between two removals of expired delegation tokens.";
    "server.max.startup.time.ms" Long = "9223372036854775807", AtLeast(0), Internal, ReadOnly,
        "How long the start may take before the process gives up.";
    "unstable.api.versions.enable" Boolean = "false", Any, Internal, ReadOnly,
        "Whether request versions that are still in development are offered.";
    "unstable.feature.versions.enable" Boolean = "false", Any, Internal, ReadOnly,
        "Whether feature levels that are still in development are offered.";
}
