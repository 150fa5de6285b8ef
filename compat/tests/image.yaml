# How users start the container image. test_image.py repeats these steps, and its class Start explains the fields.
#
# Not covered, because Ottla has no JMX: apache/kafka with KAFKA_JMX_PORT.

shared:
  single_node: &single_node
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1'
    KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: '1'
    KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1'
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1'
    KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: '9223372036854775807'
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
  kraft: &kraft
    <<: *single_node
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_NODE_ID: '1'
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
    KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  zookeeper: &zookeeper
    <<: *single_node
    KAFKA_BROKER_ID: '1'
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
    KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    KAFKA_ZOOKEEPER_CONNECT: localhost:2181
  cluster_id: &cluster_id
    CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
  public_9092: &public_9092
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094
  public_9093: &public_9093
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094
  bitnami: &bitnami
    KAFKA_CFG_NODE_ID: '0'
    KAFKA_CFG_PROCESS_ROLES: controller,broker
    KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    ALLOW_PLAINTEXT_LISTENER: 'yes'
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@localhost:9093
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
    KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
  strimzi: &strimzi
    LOG_DIR: /tmp/logs
    KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
  sasl_ssl: &sasl_ssl
    KAFKA_SSL_PROTOCOL: TLSv1.2
    KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/server.keystore.pfx
    KAFKA_SSL_KEYSTORE_PASSWORD: store-password
    KAFKA_SSL_KEYSTORE_TYPE: PKCS12
    KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512
    KAFKA_LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG: >-
      org.apache.kafka.common.security.scram.ScramLoginModule required;
  cluster: &cluster
    <<: *cluster_id
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1'
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1'
    KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1'
    KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    KAFKA_BROKER_SESSION_TIMEOUT_MS: '3000'
    KAFKA_BROKER_HEARTBEAT_INTERVAL_MS: '1000'
  combined: &combined
    <<: *cluster
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
    KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092
    KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  alice: &alice
    security.protocol: sasl_plaintext
    sasl.mechanism: PLAIN
    sasl.username: alice
    sasl.password: alice-secret
  app_user: &app_user
    security.protocol: sasl_ssl
    sasl.mechanism: SCRAM-SHA-512
    sasl.username: app-user
    sasl.password: secret
  zookeeper_ready: &zookeeper_ready \[KafkaServer id=\d+\] started
  redpanda_ready: &redpanda_ready Successfully started Redpanda!
  node_command: &node_command
    - sh
    - -c
    - >-
      echo 'Waiting for script...'; while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done;
      /tmp/testcontainers_start.sh
  redpanda_command: &redpanda_command
    - sh
    - -c
    - >-
      until grep -q '# Injected by testcontainers' /etc/redpanda/redpanda.yaml 2>/dev/null; do sleep 0.1; done; exec
      /entrypoint.sh redpanda start --mode=dev-container --smp=1 --memory=1G
  redpanda_yaml: &redpanda_yaml |
    # Injected by testcontainers
    redpanda:
      admin:
        address: 0.0.0.0
        port: 9644
      kafka_api:
        - address: 0.0.0.0
          name: external
          port: 9092
          authentication_method: none
        - address: 0.0.0.0
          name: internal
          port: 9093
          authentication_method: none
      advertised_kafka_api:
        - address: localhost
          name: external
          port: {port}
        - address: 127.0.0.1
          name: internal
          port: 9093
    schema_registry:
      schema_registry_api:
        - address: "0.0.0.0"
          name: main
          port: 8081
          authentication_method: none
    schema_registry_client:
      brokers:
        - address: localhost
          port: 9093

starts:
  java apache/kafka:
    environment: {<<: [*cluster_id, *public_9092, *kraft]}
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093
      /etc/kafka/docker/run
    quick: true

  java apache/kafka with one more listener:
    environment:
      <<: [*cluster_id, *kraft]
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TC-0:PLAINTEXT
      KAFKA_LISTENERS: PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094,TC-0://broker:19092
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093,TC-0://broker:19092
      /etc/kafka/docker/run

  java confluentinc/cp-kafka 8:
    environment: {<<: [*cluster_id, *public_9092, *kraft]}
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093
      /etc/confluent/docker/run
    quick: true

  go:
    environment:
      <<: [*public_9093, *kraft]
      CLUSTER_ID: not-the-one-of-the-script
      KAFKA_BROKER_ID: '1'
      KAFKA_REST_BOOTSTRAP_SERVERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
    script_path: /usr/sbin/testcontainers_start.sh
    script: |-
      #!/bin/bash
      source /etc/confluent/docker/bash-config
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9092
      sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
      echo 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
      echo '' > /etc/confluent/docker/ensure
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
    command:
      - sh
      - -c
      - while [ ! -f /usr/sbin/testcontainers_start.sh ]; do sleep 0.1; done; bash /usr/sbin/testcontainers_start.sh
    port: 9093
    quick: true

  .net apache:
    environment:
      <<: [*cluster_id, *kraft]
      KAFKA_LISTENERS: PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094
    script_path: /testcontainers.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093,
      exec /etc/kafka/docker/run
    command: [/bin/sh, -c, 'while [ ! -f /testcontainers.sh ]; do sleep 0.1; done; /testcontainers.sh']

  .net confluent 8:
    environment:
      <<: [*cluster_id, *kraft]
      KAFKA_LISTENERS: PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094
      KAFKA_BROKER_ID: '1'
    script_path: /testcontainers.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093
      exec /etc/confluent/docker/run
    command: [/bin/sh, -c, 'while [ ! -f /testcontainers.sh ]; do sleep 0.1; done; /testcontainers.sh']

  rust apache:
    environment:
      <<: [*public_9092, *single_node]
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_BROKER_ID: '1'
      CLUSTER_ID: 5L6g3nShT-eMCtK--X86sw
    script_path: /opt/kafka/testcontainers_start.sh
    script: |
      #!/usr/bin/env bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{port},BROKER://localhost:9093
      /etc/kafka/docker/run
    command:
      - bash
      - -c
      - >-
        while [ ! -f /opt/kafka/testcontainers_start.sh ]; do sleep 0.1; done; chmod 755
        /opt/kafka/testcontainers_start.sh && /opt/kafka/testcontainers_start.sh
    ready: Kafka Server started
    user_writes_script: true

  quarkus:
    environment:
      <<: [*cluster_id, *public_9092, *kraft]
      KAFKA_GROUP_COORDINATOR_REBALANCE_PROTOCOLS: classic,consumer,share
      KAFKA_UNSTABLE_API_VERSIONS_ENABLE: 'true'
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: '1'
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093
      . /etc/kafka/docker/bash-config
      . /etc/kafka/docker/configureDefaults
      . /etc/kafka/docker/configure
      /opt/kafka/kafka.Kafka -Duser.name=appuser setup --default-configs-dir /etc/kafka/docker --mounted-configs-dir /mnt/shared/config   --final-configs-dir /opt/kafka/config
      /opt/kafka/kafka.Kafka start --config /opt/kafka/config/server.properties -Dkafka.logs.dir=/opt/kafka/logs/
    quick: true

  quarkus kafka-native, in a network:
    script_path: /work/run.sh
    script: |
      #!/bin/bash
      /work/kafka -Dkafka.advertised.listeners=BROKER://{ip}:9093,PLAINTEXT://localhost:{port} -Dkafka.listeners=BROKER://:9093,PLAINTEXT://:9092,CONTROLLER://:9094 -Dkafka.controller.listener.names=CONTROLLER -Dkafka.listener.security.protocol.map=BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    ready: Kafka broker started

  strimzi:
    environment:
      LOG_DIR: /tmp
    script_path: /testcontainers_start.sh
    script: |
      #!/bin/bash
      bin/kafka-storage.sh format -t="xtzWWN4bTjitpL3kfd9s5g" -c /opt/kafka/config/kraft/server.properties
      bin/kafka-server-start.sh /opt/kafka/config/kraft/server.properties
    command: [sh, -c, 'while [ ! -x /testcontainers_start.sh ]; do sleep 0.1; done; /testcontainers_start.sh']
    files:
      /opt/kafka/config/kraft/server.properties: |
        process.roles=broker,controller
        node.id=1
        listeners=PLAINTEXT://0.0.0.0:9092,BROKER1://0.0.0.0:9091,CONTROLLER://0.0.0.0:9094
        advertised.listeners=PLAINTEXT://localhost:{port},BROKER1://{ip}:9091
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER1:PLAINTEXT,CONTROLLER:PLAINTEXT
        inter.broker.listener.name=BROKER1
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@localhost:9094
        offsets.topic.replication.factor=1
        group.initial.rebalance.delay.ms=0
        log.dirs=/tmp/default-log-dir

  quay.io/strimzi/kafka in a compose file:
    environment: *strimzi
    command:
      - sh
      - -c
      - >-
        ./bin/kafka-storage.sh format --standalone -t $(./bin/kafka-storage.sh random-uuid) -c
        ./config/server.properties && ./bin/kafka-server-start.sh ./config/server.properties --override
        advertised.listeners=${KAFKA_ADVERTISED_LISTENERS}
    ready: Kafka Server started

  quay.io/strimzi/kafka 3 in a compose file:
    environment: *strimzi
    command:
      - sh
      - -c
      - >-
        ./bin/kafka-storage.sh format  -t $(./bin/kafka-storage.sh random-uuid) -c ./config/kraft/server.properties &&
        ./bin/kafka-server-start.sh ./config/kraft/server.properties --override
        advertised.listeners=${KAFKA_ADVERTISED_LISTENERS}
    ready: Kafka Server started

  quay.io/strimzi/kafka with zookeeper in a compose file:
    environment: *strimzi
    command:
      - sh
      - -c
      - >-
        ./bin/kafka-server-start.sh ./config/server.properties --override
        advertised.listeners=${KAFKA_ADVERTISED_LISTENERS} --override listeners=PLAINTEXT://0.0.0.0:9092 --override
        zookeeper.connect=zookeeper:2181
    ready: *zookeeper_ready

  java legacy with zookeeper:
    environment: *zookeeper
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9092
      echo '' > /etc/confluent/docker/ensure
      echo 'clientPort=2181' > zookeeper.properties
      echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
      zookeeper-server-start zookeeper.properties &
      /etc/confluent/docker/run
    ready: *zookeeper_ready
    port: 9093
    quick: true

  java legacy, confluent-local (micronaut):
    environment: {<<: [*cluster_id, *public_9093, *kraft]}
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9092
      sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
      echo 'kafka-storage format --ignore-formatted -t "4L6g3nShT-eMCtK--X86sw" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
      /etc/confluent/docker/run
    port: 9093

  .net confluent:
    environment:
      <<: *zookeeper
      KAFKA_LISTENERS: PLAINTEXT://:9092,BROKER://:9093
    script_path: /testcontainers.sh
    script: |
      #!/bin/bash
      echo 'clientPort=2181' > zookeeper.properties
      echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
      zookeeper-server-start zookeeper.properties &
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9093,
      echo '' > /etc/confluent/docker/ensure
      exec /etc/confluent/docker/run
    command: [/bin/sh, -c, 'while [ ! -f /testcontainers.sh ]; do sleep 0.1; done; /testcontainers.sh']
    ready: *zookeeper_ready

  rust confluent:
    environment:
      <<: *zookeeper
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9093,BROKER://localhost:9092
    command:
      - /bin/bash
      - -c
      - |-
        echo 'clientPort=2181' > zookeeper.properties
        echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
        zookeeper-server-start zookeeper.properties &
        . /etc/confluent/docker/bash-config && /etc/confluent/docker/configure && /etc/confluent/docker/launch
    ready: Creating new log file(?s:.)*Checking need to trigger auto leader balancing
    port: 9093
    after_start: >-
      kafka-configs --alter --bootstrap-server 0.0.0.0:9092 --entity-type brokers --entity-name 1 --add-config
      advertised.listeners=[PLAINTEXT://127.0.0.1:{port},BROKER://localhost:9092]
    restart: true

  python with zookeeper:
    environment:
      <<: *single_node
      KAFKA_BROKER_ID: '1'
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    script_path: /tc-start.sh
    script: |-
      #!/bin/bash
      echo 'clientPort=2181' > zookeeper.properties
      echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
      zookeeper-server-start zookeeper.properties &
      export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://$(hostname -i):9092
      . /etc/confluent/docker/bash-config
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
    command: [sh, -c, 'while [ ! -f /tc-start.sh ]; do sleep 0.1; done; sh /tc-start.sh']
    ready: *zookeeper_ready
    port: 9093

  python:
    environment:
      <<: [*public_9093, *kraft]
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
    script_path: /tc-start.sh
    script: |-
      #!/bin/bash
      sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
      echo 'kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://$(hostname -i):9092
      . /etc/confluent/docker/bash-config
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
    command: [sh, -c, 'while [ ! -f /tc-start.sh ]; do sleep 0.1; done; sh /tc-start.sh']
    ready: Kafka Server started
    port: 9093
    quick: true

  node:
    environment:
      <<: [*cluster_id, *public_9093, *kraft]
      KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: 'false'
    script_path: /tmp/testcontainers_start.sh
    script: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port},BROKER://{ip}:9092
      /etc/confluent/docker/run
    command: *node_command
    port: 9093

  node with a SASL_SSL listener:
    environment:
      <<: [*cluster_id, *sasl_ssl, *kraft]
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:PLAINTEXT
      KAFKA_LISTENERS: SECURE://0.0.0.0:9096,PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094
    script_path: /tmp/testcontainers_start.sh
    script:
      "#!/bin/bash\nexport
      KAFKA_ADVERTISED_LISTENERS=BROKER://{ip}:9092,PLAINTEXT://localhost:9093,SECURE://localhost:{port}\necho
      'kafka-storage format --ignore-formatted -t \"4L6g3nShT-eMCtK--X86sw\" -c /etc/kafka/kafka.properties --add-scram
      \"SCRAM-SHA-512=[name=app-user,password=secret]\"' >> /etc/confluent/docker/configure\n/etc/confluent/docker/run
      \n"
    command: *node_command
    port: 9096
    client: *app_user

  node with zookeeper and a SASL_SSL listener:
    environment:
      <<: [*sasl_ssl, *zookeeper]
      KAFKA_LISTENERS: SECURE://0.0.0.0:9096,PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL
    script_path: /tmp/testcontainers_start.sh
    script:
      "#!/bin/bash\nexport
      KAFKA_ADVERTISED_LISTENERS=BROKER://{ip}:9092,PLAINTEXT://localhost:9093,SECURE://localhost:{port}\necho '' >
      /etc/confluent/docker/ensure\necho 'clientPort=2181' > zookeeper.properties\necho
      'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties\nzookeeper-server-start zookeeper.properties
      &\n/etc/confluent/docker/run \n"
    command: *node_command
    ready: *zookeeper_ready
    port: 9096
    client: *app_user
    after_start: >-
      kafka-configs --alter --zookeeper localhost:2181 --entity-type users --entity-name app-user --add-config
      'SCRAM-SHA-512=[password=secret]'

  java redpanda:
    script_path: /etc/redpanda/redpanda.yaml
    script: *redpanda_yaml
    command: *redpanda_command
    ready: *redpanda_ready
    user: 0
    registries: ['http://localhost:8081']
    quick: true

  java redpanda with authentication:
    script_path: /etc/redpanda/redpanda.yaml
    script: |
      # Injected by testcontainers
      redpanda:
        admin:
          address: 0.0.0.0
          port: 9644
        kafka_api:
          - address: 0.0.0.0
            name: external
            port: 9092
            authentication_method: sasl
          - address: 0.0.0.0
            name: internal
            port: 9093
            authentication_method: sasl
        advertised_kafka_api:
          - address: localhost
            name: external
            port: {port}
          - address: 127.0.0.1
            name: internal
            port: 9093
      schema_registry:
        schema_registry_api:
          - address: "0.0.0.0"
            name: main
            port: 8081
            authentication_method: none
      schema_registry_client:
        brokers:
          - address: localhost
            port: 9093
    command: *redpanda_command
    ready: *redpanda_ready
    user: 0
    files:
      /etc/redpanda/.bootstrap.yaml: |
        # Injected by testcontainers
        superusers:
          - admin

        kafka_enable_authorization: true

        auto_create_topics_enabled: true
    client:
      <<: *alice
      sasl.mechanism: SCRAM-SHA-256
      sasl.username: admin
      sasl.password: admin-secret
    users:
      admin: admin-secret
      alice: alice-secret
    registries: ['http://localhost:8081']

  go redpanda with authentication, also for its administration:
    environment:
      RP_BOOTSTRAP_USER: first:first-secret
    script_path: /etc/redpanda/redpanda.yaml
    script: |
      # Injected by testcontainers
      redpanda:
        admin:
          address: 0.0.0.0
          port: 9644
        kafka_api:
          - address: 0.0.0.0
            name: external
            port: 9092
            authentication_method: sasl
          - address: 0.0.0.0
            name: internal
            port: 9093
            authentication_method: sasl
        advertised_kafka_api:
          - address: localhost
            name: external
            port: {port}
          - address: 127.0.0.1
            name: internal
            port: 9093
      schema_registry:
        schema_registry_api:
          - address: "0.0.0.0"
            name: main
            port: 8081
            authentication_method: http_basic
      schema_registry_client:
        brokers:
          - address: localhost
            port: 9093
    command: *redpanda_command
    ready: *redpanda_ready
    user: 0
    files:
      /etc/redpanda/.bootstrap.yaml: |
        # Injected by testcontainers
        superusers:
          - admin
          - first

        kafka_enable_authorization: true

        auto_create_topics_enabled: true
        admin_api_require_auth: true
    client:
      <<: *app_user
      security.protocol: sasl_plaintext
      sasl.username: admin
      sasl.password: admin-secret
    users:
      admin: admin-secret
      alice: alice-secret
    registries: ['http://localhost:8081']
    registry_login: admin:admin-secret

  go redpanda with tls:
    script_path: /etc/redpanda/redpanda.yaml
    script: |
      # Injected by testcontainers
      redpanda:
        admin:
          address: 0.0.0.0
          port: 9644
        admin_api_tls:
          - enabled: true
            cert_file: /etc/kafka/secrets/certificate.pem
            key_file: /etc/kafka/secrets/key.pem
        kafka_api_tls:
          - name: external
            enabled: true
            cert_file: /etc/kafka/secrets/certificate.pem
            key_file: /etc/kafka/secrets/key.pem
        kafka_api:
          - address: 0.0.0.0
            name: external
            port: 9092
            authentication_method: none
          - address: 0.0.0.0
            name: internal
            port: 9093
            authentication_method: none
        advertised_kafka_api:
          - address: localhost
            name: external
            port: {port}
          - address: 127.0.0.1
            name: internal
            port: 9093
      schema_registry:
        schema_registry_api_tls:
          - name: main
            enabled: true
            cert_file: /etc/kafka/secrets/certificate.pem
            key_file: /etc/kafka/secrets/key.pem
        schema_registry_api:
          - address: "0.0.0.0"
            name: main
            port: 8081
            authentication_method: none
      schema_registry_client:
        brokers:
          - address: localhost
            port: 9093
    command: *redpanda_command
    ready: *redpanda_ready
    user: 0
    client:
      security.protocol: ssl
    admin_tls: true
    registries: ['https://localhost:8081']
    health_check: >-
      rpk cluster health && rpk cluster info && rpk topic create by-rpk && echo a | rpk topic produce by-rpk && rpk
      topic consume by-rpk -n 1 && rpk topic list -X brokers=localhost:9092 -X tls.ca=/etc/kafka/secrets/certificate.pem
      && ! rpk topic list --brokers localhost:9092

  redpandadata/redpanda with a first user:
    environment:
      RP_BOOTSTRAP_USER: alice:alice-secret:SCRAM-SHA-512
    target: redpanda
    arguments:
      - redpanda
      - start
      - --mode
      - dev-container
      - --set
      - redpanda.enable_sasl=true
      - --set
      - redpanda.superusers=["alice"]
    ready: *redpanda_ready
    client:
      <<: *alice
      sasl.mechanism: SCRAM-SHA-512
    registries: ['http://localhost:8081']
    registry_login: alice:alice-secret
    health_check: >-
      rpk cluster health && rpk topic create by-rpk --user alice --password alice-secret --sasl-mechanism SCRAM-SHA-512
      && RPK_USER=alice RPK_PASS=alice-secret RPK_SASL_MECHANISM=SCRAM-SHA-512 rpk cluster info && ! rpk topic list
    restart: true

  node redpanda:
    script_path: /testcontainers_start.sh
    script: |-
      #!/bin/bash
      rpk redpanda start --mode dev-container --smp=1 --memory=1G
    ready: *redpanda_ready
    user: 0
    files:
      /etc/redpanda/.bootstrap.yaml: |
        kafka_enable_authorization: false
    late_files:
      /etc/redpanda/redpanda.yaml: *redpanda_yaml

  .net redpanda:
    script_path: /testcontainers.sh
    script: |-
      #!/bin/bash
      /usr/bin/rpk redpanda start --mode dev-container --kafka-addr PLAINTEXT://0.0.0.0:29092,OUTSIDE://0.0.0.0:9092 --advertise-kafka-addr PLAINTEXT://127.0.0.1:29092,OUTSIDE://localhost:{port}
    ready: Started Kafka API server

  quarkus redpanda:
    script_path: /var/lib/redpanda/redpanda.sh
    script: |
      #!/bin/bash
      /usr/bin/rpk redpanda start --check=false --node-id 0 --smp 1 --memory 1G --overprovisioned --reserve-memory 0M --kafka-addr OUTSIDE://0.0.0.0:9092 --advertise-kafka-addr OUTSIDE://localhost:{port} --set redpanda.auto_create_topics_enabled=true
    ready: Started Kafka API server

  bitnami/kafka:
    environment: *bitnami
    target: bitnami
    volume: /bitnami/kafka/data
    ready: Kafka Server started
    user: 1001
    restart: true
    quick: true

  bitnami/kafka with users:
    environment:
      <<: *bitnami
      KAFKA_CFG_LISTENERS: SASL_PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
      KAFKA_CFG_ADVERTISED_LISTENERS: SASL_PLAINTEXT://localhost:9092
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: SASL_PLAINTEXT
      KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
      KAFKA_CLIENT_USERS: alice,bob
      KAFKA_CLIENT_PASSWORDS: alice-secret,b
      KAFKA_INTER_BROKER_USER: node
      KAFKA_INTER_BROKER_PASSWORD: n
    target: bitnami
    ready: Kafka Server started
    user: 1001
    client:
      <<: *alice
      sasl.mechanism: SCRAM-SHA-512
    restart: true

  confluentinc/cp-kafka in a compose file:
    environment:
      <<: [*cluster_id, *public_9092, *kraft]
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,BROKER://localhost:9093
    target: confluent
    volume: /var/lib/kafka/data
    restart: true

  confluentinc/cp-all-in-one:
    environment:
      <<: *kraft
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_BROKER_ID: '1'
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
      KAFKA_JMX_PORT: '9101'
      KAFKA_JMX_HOSTNAME: localhost
      KAFKA_LISTENERS: PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    command:
      - bash
      - -c
      - if [ ! -f /tmp/update_run.sh ]; then exit 1 ; else /tmp/update_run.sh && /etc/confluent/docker/run ; fi
    files:
      /tmp/update_run.sh: |
        #!/bin/sh
        sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
        sed -i 's/cub zk-ready/echo ignore zk-ready/' /etc/confluent/docker/ensure
        echo "kafka-storage format --ignore-formatted -t $(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >> /etc/confluent/docker/ensure
    restart: true

  confluentinc/cp-kafka with zookeeper and its access control lists:
    environment:
      <<: *single_node
      KAFKA_BROKER_ID: '1'
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
      KAFKA_LOG_DIRS: ''
      KAFKA_AUTHORIZER_CLASS_NAME: kafka.security.authorizer.AclAuthorizer
      KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: 'true'
    target: confluent
    ready: *zookeeper_ready

  confluentinc/confluent-local for other containers:
    environment:
      KAFKA_LISTENERS: PLAINTEXT://broker:29092,CONTROLLER://broker:9093,PLAINTEXT_HOST://:9092
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
    target: confluent

  confluentinc/confluent-local without settings:
    target: confluent
    volume: /tmp/kraft-combined-logs

  redpandadata/redpanda in a compose file:
    target: redpanda
    arguments:
      - redpanda
      - start
      - --kafka-addr
      - internal://0.0.0.0:19092,external://0.0.0.0:9092
      - --advertise-kafka-addr
      - internal://broker:19092,external://localhost:9092
      - --mode
      - dev-container
      - --smp
      - '1'
    volume: /var/lib/redpanda/data
    ready: *redpanda_ready
    registries: ['http://localhost:8081']

  redpandadata/redpanda as in its quick start:
    target: redpanda
    arguments:
      - redpanda
      - start
      - --kafka-addr internal://0.0.0.0:19092,external://0.0.0.0:9092
      - --advertise-kafka-addr internal://broker:19092,external://localhost:9092
      - --pandaproxy-addr internal://0.0.0.0:8082
      - --schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081
      - --rpc-addr broker:33145
      - --advertise-rpc-addr broker:33145
      - --mode dev-container
      - --smp 1
      - --default-log-level=info
    ready: *redpanda_ready
    registries: ['http://localhost:8081', 'http://localhost:18081']
    health_check: curl -f localhost:8081/subjects && nc -z localhost 8082
    restart: true

  apache/kafka without settings:
    quick: true

  apache/kafka with a schema registry:
    environment:
      KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENERS: 0.0.0.0:8081
    registries: ['http://localhost:8081']

  confluentinc/confluent-local with a schema registry:
    environment:
      KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENERS: 0.0.0.0:8081
    target: confluent
    registries: ['http://localhost:8081']

  bitnami/kafka with a schema registry:
    environment:
      <<: *bitnami
      KAFKA_CFG_OTTLA_SCHEMA_REGISTRY_LISTENERS: 0.0.0.0:8081
    target: bitnami
    ready: Kafka Server started
    user: 1001
    registries: ['http://localhost:8081']

  apache/kafka with a file of logins:
    environment:
      <<: [*cluster_id, *kraft]
      KAFKA_LISTENERS: CONTROLLER://:29093,SASL_PLAINTEXT_HOST://:9092,SASL_PLAINTEXT://:19094
      KAFKA_ADVERTISED_LISTENERS: SASL_PLAINTEXT_HOST://localhost:9092,SASL_PLAINTEXT://broker:19094
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: >-
        CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_PLAINTEXT_HOST:SASL_PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: SASL_PLAINTEXT
      KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
      KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf
    files:
      /etc/kafka/secrets/broker_jaas.conf: |
        KafkaServer {
            org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin"
            password="admin-secret"
            user_admin="admin-secret"
            user_alice="alice-secret";
        };
        KafkaClient {
            org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="alice-secret";
        };
      /tmp/client: |
        security.protocol=SASL_PLAINTEXT
        sasl.mechanism=PLAIN
    client: *alice
    health_check: >-
      export KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf; cub kafka-ready -b
      localhost:9092 1 9 -c /tmp/client && kafka-topics --bootstrap-server localhost:9092 --command-config /tmp/client
      --list

  apache/kafka with SSL:// listeners:
    environment:
      <<: *kraft
      KAFKA_LISTENERS: SSL://:9092,PLAINTEXT://:19092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: SSL://localhost:9092,PLAINTEXT://localhost:19092
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_SSL_KEYSTORE_FILENAME: server.keystore.pfx
      KAFKA_SSL_KEYSTORE_CREDENTIALS: password
      KAFKA_SSL_KEY_CREDENTIALS: password
    client:
      security.protocol: ssl

  apache/kafka with variables among its arguments:
    command:
      - /__cacert_entrypoint.sh
      - /etc/kafka/docker/run
      - KAFKA_LOG_DIRS=/var/lib/kafka/data
      - KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092

  wurstmeister/kafka:
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_HOST_NAME: localhost
      KAFKA_ADVERTISED_PORT: '9092'
      KAFKA_BROKER_ID: '-1'
    ready: *zookeeper_ready

  wurstmeister/kafka with a command for its name:
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_LISTENERS: INSIDE://:9093,OUTSIDE://:9092
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_ADVERTISED_LISTENERS: INSIDE://:9093,OUTSIDE://_{HOSTNAME_COMMAND}:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      HOSTNAME_COMMAND: echo localhost
    ready: *zookeeper_ready

  apache/kafka with a mounted file and one variable:
    environment:
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
    files:
      /mnt/shared/config/server.properties: |
        process.roles=broker,controller
        node.id=1
        listeners=PLAINTEXT://0.0.0.0:9092,BROKER1://0.0.0.0:9091,CONTROLLER://0.0.0.0:9094
        advertised.listeners=PLAINTEXT://localhost:9092,BROKER1://localhost:9091
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER1:PLAINTEXT,CONTROLLER:PLAINTEXT
        inter.broker.listener.name=BROKER1
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@localhost:9094
        offsets.topic.replication.factor=1
        group.initial.rebalance.delay.ms=0
        log.dirs=/tmp/default-log-dir

# The services in Apache Kafka's own compose files, with their variables.
clusters:
  isolated:
    controller-1:
      <<: *cluster
      KAFKA_NODE_ID: '4'
      KAFKA_PROCESS_ROLES: controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 4@controller-1:9093
      KAFKA_LISTENERS: CONTROLLER://:9093
    kafka-1:
      <<: *combined
      KAFKA_NODE_ID: '1'
      KAFKA_PROCESS_ROLES: broker
      KAFKA_CONTROLLER_QUORUM_VOTERS: 4@controller-1:9093
      KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:29092
    kafka-2:
      <<: *combined
      KAFKA_NODE_ID: '2'
      KAFKA_PROCESS_ROLES: broker
      KAFKA_CONTROLLER_QUORUM_VOTERS: 4@controller-1:9093
      KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:39092
    kafka-3:
      <<: *combined
      KAFKA_NODE_ID: '3'
      KAFKA_PROCESS_ROLES: broker
      KAFKA_CONTROLLER_QUORUM_VOTERS: 4@controller-1:9093
      KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:49092
  combined:
    kafka-1:
      <<: *combined
      KAFKA_NODE_ID: '1'
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:29092
    kafka-2:
      <<: *combined
      KAFKA_NODE_ID: '2'
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:39092
    kafka-3:
      <<: *combined
      KAFKA_NODE_ID: '3'
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:49092

# Commands from compose files and workflows, with a pattern for their output. They run in order in one container.
health_checks:
  - run: kafka-topics --bootstrap-server localhost:9092 --list
  - run: >-
      for name in $(cd /usr/bin && ls -d kafka-*); do [ -x /opt/kafka/bin/$name.sh ] && [ -x
      /opt/bitnami/kafka/bin/$name.sh ] || exit 1; done
  - run: >-
      for folder in /opt/kafka /opt/kafka/config /etc/kafka /etc/kafka/secrets /etc/confluent/docker
      /etc/confluent/docker/ensure /tmp /var/lib/kafka/data /mnt/shared/config /etc/redpanda /var/lib/redpanda; do [ -w
      $folder ] || exit 1; done
  - run: >-
      kafka-topics.sh --bootstrap-server localhost:9092 --topic x --create --if-not-exists --partitions 2
      --replication-factor 1
    prints: Created topic x
  - run: /opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list
    prints: ^x$
  - run: /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server=localhost:9092 --describe --topic x
    prints: 'PartitionCount: 2'
  - run: kafka-broker-api-versions --bootstrap-server localhost:9092
    prints: ApiVersion
  - run: kafka-broker-api-versions.sh --bootstrap-server localhost:9092
    prints: Produce
  - run: bash -c '</dev/tcp/localhost/9092'
  - run: nc -z localhost 9092 && nc -vz -w 1 localhost 9092 && ! nc -z localhost 1
  - run: timeout 3 nc -z localhost 9092 && timeout -s KILL 3 nc -z localhost 9092 && ! timeout 3 nc -z localhost 1
  - run: timeout 1 tail -f /dev/null || echo ended
    prints: ended
  - run: whoami; hostname -i; awk 'END { print NR }' /etc/passwd
    prints: |-
      appuser
      127.0.0.1
      2
  - run: cub kafka-ready -b localhost:9092 1 20
  - run: ub kafka-ready 1 20 -b localhost:9092
  - run: rpk cluster health
    prints: Healthy:.+true
  - run: >-
      zookeeper-server-start.sh config/zookeeper.properties & until echo ruok | nc localhost 2181; do sleep 0.1; done;
      kill $!
    prints: imok
  - run: cub zk-ready localhost:2181 1
  - run: dub wait localhost 9092 5 && cub listeners PLAINTEXT://broker:9092,SSL://broker:9093
    prints: ^PLAINTEXT://0.0.0.0:9092,SSL://0.0.0.0:9093$
  - run: KAFKA_PROCESS_ROLES=controller ub render-template /etc/confluent/docker/kafka.properties.template
    prints: (?m)^process\.roles=controller$
  - run: kafka-run-class.sh org.apache.kafka.tools.GetOffsetShell --bootstrap-server localhost:9092 --topic x
    prints: x:0:0
  - run: rpk cluster info
    prints: 1\* +\S+ +9092
  - run: rpk topic create y -p 3 -r 1 && rpk topic list
    prints: (?m)^y +3 +1$
  - run: echo a | rpk topic produce y -k b && rpk topic consume y -n 1
    prints: |-
      "key": "b",
        "value": "a",
  - run: kafka-server-start.sh --version
    prints: ^4\.3\.1
  - run: >-
      kafka-server-start.sh -daemon config/server.properties --override listeners=PLAINTEXT://:19092,CONTROLLER://:19093
      --override advertised.listeners=PLAINTEXT://localhost:19092 --override controller.quorum.voters=1@localhost:19093
      --override log.dirs=/tmp/second && cub kafka-ready -b localhost:19092 1 20
  - run: '! kafka-server-stop.sh --node-id=7 && ! kafka-server-stop.sh --process-role=controller'
    prints: No kafka server to stop
  - run: kafka-server-stop.sh

# Two containers with as few variables as possible.
roles:
  controller:
    <<: &quorum
      <<: *cluster_id
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1'
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
    KAFKA_NODE_ID: '1'
    KAFKA_PROCESS_ROLES: controller
    KAFKA_LISTENERS: CONTROLLER://:9093
  broker:
    <<: *quorum
    KAFKA_NODE_ID: '2'
    KAFKA_PROCESS_ROLES: broker
    KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092

# Mistakes that end the container, with a pattern for the reason that it gives.
refusals:
  a wrong value in a mounted file:
    file: /mnt/shared/config/server.properties
    text: "{defaults}num.partitions=x\n"
    reason: num.partitions
  a wrong value in a variable of confluent:
    target: confluent
    environment:
      <<: [*cluster_id, *kraft]
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,BROKER://localhost:9093
      KAFKA_NUM_PARTITIONS: x
    reason: num.partitions
  a wrong value in a variable of bitnami:
    target: bitnami
    environment: {<<: *bitnami, KAFKA_CFG_NUM_PARTITIONS: x}
    reason: num.partitions
  a wrong value in a read-only file of bitnami: &bitnami_file
    target: bitnami
    environment: *bitnami
    file: /opt/bitnami/kafka/config/server.properties
    text: "num.partitions=x\n"
    mode: 0444
    reason: num.partitions
  a wrong value in a writable file of bitnami: {<<: *bitnami_file, mode: 0666}
  a wrong value in a file of redpanda:
    target: redpanda
    file: /etc/redpanda/redpanda.yaml
    text: "redpanda:\n  kafka_api:\n    - port: ninety\n"
    reason: ninety
  a missing file of logins:
    environment:
      KAFKA_OPTS: -Djava.security.auth.login.config=/no/jaas.conf
      KAFKA_LISTENERS: SASL_PLAINTEXT://:9092
    reason: /no/jaas.conf.*No such file
