#!/bin/sh
exec /opt/bitnami/kafka/bin/kafka-server-start.sh "${KAFKA_CONF_FILE:-/opt/bitnami/kafka/config/server.properties}"
