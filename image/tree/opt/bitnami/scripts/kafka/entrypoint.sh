#!/bin/sh
# Like bitnami/kafka: prepares the broker if the command starts one, then runs the command.
set -eu
export KAFKA_CONF_FILE=/opt/bitnami/kafka/config/server.properties
# Uses a temporary folder if the image is read-only. A read-only file in this place is the user's own configuration.
if ! touch "$KAFKA_CONF_FILE" 2>/dev/null; then
  [ ! -s "$KAFKA_CONF_FILE" ] || export KAFKA_MOUNTED_CONF_DIR="${KAFKA_CONF_FILE%/*}"
  KAFKA_CONF_FILE=$(mktemp -d)/server.properties
fi
case "$*" in *run.sh*) /opt/bitnami/scripts/kafka/setup.sh ;; esac
exec "$@"
