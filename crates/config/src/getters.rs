//! Getters for simple values of the broker configuration, one line for each key.

use crate::broker::BrokerConfig;

// Declares methods of `BrokerConfig`. A row is `method: type = "key"`, where the type is a method of `Values`.
macro_rules! getters {
    ($($name:ident: $type:ident = $key:literal;)*) => {
        impl BrokerConfig {
            $(
                #[doc = concat!("`", $key, "`")]
                pub fn $name(&self) -> getters!(@type $type) {
                    self.values.$type($key)
                }
            )*
        }

        #[cfg(test)]
        pub fn read_all(config: &BrokerConfig) {
            $(let _ = config.$name();)*
        }
    };
    (@type boolean) => { bool };
    (@type int) => { i32 };
    (@type long) => { i64 };
    (@type double) => { f64 };
    (@type optional_long) => { Option<i64> };
    (@type text) => { Option<&str> };
    (@type list) => { &[String] };
}

getters! {
    audit_log_file: text = "ottla.audit.log.file";
    rebalance_warning_ms: int = "ottla.group.rebalance.warning.ms";
    http_ui_enable: boolean = "ottla.http.ui.enable";
    log_level: text = "ottla.logging.level";
    log_requests: boolean = "ottla.logging.requests.enable";
    log_requests_client_id: text = "ottla.logging.requests.client.id";
    log_requests_failed: boolean = "ottla.logging.requests.failed";
    log_requests_slow_ms: optional_long = "ottla.logging.requests.slow.ms";
    rack: text = "broker.rack";
    auto_create_topics_enable: boolean = "auto.create.topics.enable";
    delete_topic_enable: boolean = "delete.topic.enable";
    num_partitions: int = "num.partitions";
    default_replication_factor: int = "default.replication.factor";
    message_max_bytes: int = "message.max.bytes";
    fetch_max_bytes: int = "fetch.max.bytes";
    telemetry_max_bytes: int = "telemetry.max.bytes";
    max_fetch_sessions: int = "max.incremental.fetch.session.cache.slots";
    max_request_partition_size_limit: int = "max.request.partition.size.limit";
    unstable_api_versions: boolean = "unstable.api.versions.enable";
    unstable_feature_versions: boolean = "unstable.feature.versions.enable";
    authorizer_class: text = "authorizer.class.name";
    controlled_shutdown_enable: boolean = "controlled.shutdown.enable";

    socket_request_max_bytes: int = "socket.request.max.bytes";
    socket_listen_backlog_size: int = "socket.listen.backlog.size";
    max_connections: int = "max.connections";
    max_connections_per_ip: int = "max.connections.per.ip";
    max_connection_creation_rate: int = "max.connection.creation.rate";
    connections_max_idle_ms: long = "connections.max.idle.ms";
    connection_failed_authentication_delay_ms: int = "connection.failed.authentication.delay.ms";
    queued_max_request_bytes: long = "queued.max.request.bytes";
    request_timeout_ms: int = "request.timeout.ms";
    queued_max_requests: int = "queued.max.requests";
    max_startup_time_ms: long = "server.max.startup.time.ms";

    controller_socket_timeout_ms: int = "controller.socket.timeout.ms";
    initial_broker_registration_timeout_ms: int = "initial.broker.registration.timeout.ms";
    broker_heartbeat_interval_ms: int = "broker.heartbeat.interval.ms";
    broker_session_timeout_ms: int = "broker.session.timeout.ms";
    log_dir_failure_timeout_ms: long = "log.dir.failure.timeout.ms";
    controller_quorum_auto_join: boolean = "controller.quorum.auto.join.enable";
    controller_quorum_election_backoff_max_ms: int = "controller.quorum.election.backoff.max.ms";
    controller_quorum_election_timeout_ms: int = "controller.quorum.election.timeout.ms";
    controller_quorum_fetch_max_bytes: int = "controller.quorum.fetch.max.bytes";
    controller_quorum_fetch_snapshot_max_bytes: int = "controller.quorum.fetch.snapshot.max.bytes";
    controller_quorum_fetch_timeout_ms: int = "controller.quorum.fetch.timeout.ms";
    controller_quorum_request_timeout_ms: int = "controller.quorum.request.timeout.ms";
    controller_quorum_retry_backoff_ms: int = "controller.quorum.retry.backoff.ms";
    metadata_segment_bytes: int = "metadata.log.segment.bytes";
    internal_metadata_segment_bytes: optional_long = "internal.metadata.log.segment.bytes";
    metadata_segment_ms: long = "metadata.log.segment.ms";
    metadata_snapshot_max_new_bytes: long = "metadata.log.max.record.bytes.between.snapshots";
    metadata_snapshot_max_interval_ms: long = "metadata.log.max.snapshot.interval.ms";
    metadata_max_idle_interval_ms: int = "metadata.max.idle.interval.ms";
    metadata_max_retention_bytes: long = "metadata.max.retention.bytes";
    metadata_max_retention_ms: long = "metadata.max.retention.ms";
    internal_metadata_batch_bytes: int = "internal.metadata.max.batch.size.in.bytes";
    internal_metadata_delete_delay_ms: long = "internal.metadata.delete.delay.millis";
    auto_leader_rebalance_enable: boolean = "auto.leader.rebalance.enable";
    leader_imbalance_check_interval_seconds: long = "leader.imbalance.check.interval.seconds";
    unclean_leader_election_interval_ms: long = "unclean.leader.election.interval.ms";

    replica_fetch_max_bytes: int = "replica.fetch.max.bytes";
    replica_fetch_response_max_bytes: int = "replica.fetch.response.max.bytes";
    replica_fetch_min_bytes: int = "replica.fetch.min.bytes";
    replica_fetch_wait_max_ms: int = "replica.fetch.wait.max.ms";
    replica_fetch_backoff_ms: int = "replica.fetch.backoff.ms";
    replica_socket_timeout_ms: int = "replica.socket.timeout.ms";
    socket_connection_setup_timeout_ms: long = "socket.connection.setup.timeout.ms";
    socket_connection_setup_timeout_max_ms: long = "socket.connection.setup.timeout.max.ms";
    replica_lag_time_max_ms: long = "replica.lag.time.max.ms";
    replica_high_watermark_checkpoint_interval_ms: long = "replica.high.watermark.checkpoint.interval.ms";

    log_retention_check_interval_ms: long = "log.retention.check.interval.ms";
    log_flush_scheduler_interval_ms: long = "log.flush.scheduler.interval.ms";
    log_flush_offset_checkpoint_interval_ms: int = "log.flush.offset.checkpoint.interval.ms";
    log_flush_start_offset_checkpoint_interval_ms: int = "log.flush.start.offset.checkpoint.interval.ms";
    log_initial_task_delay_ms: long = "log.initial.task.delay.ms";
    transaction_max_timeout_ms: int = "transaction.max.timeout.ms";
    log_cleaner_enable: boolean = "log.cleaner.enable";
    log_cleaner_threads: int = "log.cleaner.threads";
    log_cleaner_backoff_ms: long = "log.cleaner.backoff.ms";
    log_cleaner_dedupe_buffer_size: long = "log.cleaner.dedupe.buffer.size";
    log_cleaner_io_buffer_size: int = "log.cleaner.io.buffer.size";
    log_cleaner_io_buffer_load_factor: double = "log.cleaner.io.buffer.load.factor";
    log_cleaner_io_max_bytes_per_second: double = "log.cleaner.io.max.bytes.per.second";
    recovery_point_bytes: long = "ottla.log.recovery.point.bytes";
    recovery_point_interval_ms: long = "ottla.log.recovery.point.interval.ms";
    producer_id_expiration_ms: int = "producer.id.expiration.ms";
    producer_id_expiration_check_interval_ms: int = "producer.id.expiration.check.interval.ms";
    min_insync_replicas: int = "min.insync.replicas";

    quota_window_num: int = "quota.window.num";
    quota_window_size_seconds: int = "quota.window.size.seconds";
    replication_quota_window_num: int = "replication.quota.window.num";
    replication_quota_window_size_seconds: int = "replication.quota.window.size.seconds";
    alter_log_dirs_quota_window_num: int = "alter.log.dirs.replication.quota.window.num";
    alter_log_dirs_quota_window_size_seconds: int = "alter.log.dirs.replication.quota.window.size.seconds";

    remote_storage_enable: boolean = "remote.log.storage.system.enable";
    remote_storage_prefix: text = "remote.log.storage.manager.impl.prefix";
    remote_metadata_prefix: text = "remote.log.metadata.manager.impl.prefix";
    remote_task_interval_ms: long = "remote.log.manager.task.interval.ms";
    remote_copier_threads: int = "remote.log.manager.copier.thread.pool.size";
    remote_expiration_threads: int = "remote.log.manager.expiration.thread.pool.size";
    remote_copy_rate: long = "remote.log.manager.copy.max.bytes.per.second";
    remote_copy_quota_window_num: int = "remote.log.manager.copy.quota.window.num";
    remote_copy_quota_window_size_seconds: int = "remote.log.manager.copy.quota.window.size.seconds";
    remote_fetch_rate: long = "remote.log.manager.fetch.max.bytes.per.second";
    remote_fetch_quota_window_num: int = "remote.log.manager.fetch.quota.window.num";
    remote_fetch_quota_window_size_seconds: int = "remote.log.manager.fetch.quota.window.size.seconds";
    remote_fetch_max_wait_ms: int = "remote.fetch.max.wait.ms";
    remote_list_offsets_timeout_ms: long = "remote.list.offsets.request.timeout.ms";
    follower_fetch_last_tiered_offset: boolean = "follower.fetch.last.tiered.offset.enable";
}

#[cfg(test)]
mod tests {
    use crate::{BrokerConfig, Properties};

    #[test]
    fn every_getter_reads_a_config_of_its_type() {
        super::read_all(&BrokerConfig::from_properties(&Properties::new()).expect("defaults"));
    }
}
