groups:
  - name: ottla
    rules:
      - record: ottla:consumergroup_lag
        expr: >
          clamp_min(
            max by (job, topic, partition) (kafka_topic_partition_current_offset)
            - on (job, topic, partition) group_right
            max by (job, consumergroup, topic, partition) (kafka_consumergroup_current_offset), 0)
      - alert: NodeDown
        expr: up{job="ottla"} == 0
        for: 2m
        labels: {severity: warning}
      - alert: NoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
      - alert: OfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0
        for: 1m
        labels: {severity: critical}
      - alert: TooFewInSyncReplicas
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
      - alert: UnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels: {severity: warning}
      - alert: UncleanLeaderElection  # Acknowledged records may be lost.
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
        labels: {severity: critical}
      - alert: SlowProduceRequests
        expr: kafka_network_requestmetrics_totaltimems{request="Produce",quantile="0.99"} > 500
        for: 10m
        labels: {severity: warning}
      - alert: GroupFallsBehind
        expr: sum by (job, consumergroup, topic) (ottla:consumergroup_lag) > 100000
        for: 15m
        labels: {severity: warning}
