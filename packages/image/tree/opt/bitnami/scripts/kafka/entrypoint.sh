#!/bin/sh
# Like bitnami/kafka: prepares the broker if the command starts one, then runs the command.
set -eu
export KAFKA_CONF_FILE=/opt/bitnami/kafka/config/server.properties
# Uses a temporary folder if the image or the file is read-only. A file that the user has mounted here goes there, too.
if ! touch "$KAFKA_CONF_FILE" 2>/dev/null; then
  copy=$(mktemp -d)/server.properties
  [ ! -s "$KAFKA_CONF_FILE" ] || cp "$KAFKA_CONF_FILE" "$copy"
  KAFKA_CONF_FILE=$copy
fi
case "$*" in *run.sh*) /opt/bitnami/scripts/kafka/setup.sh ;; esac
exec "$@"
