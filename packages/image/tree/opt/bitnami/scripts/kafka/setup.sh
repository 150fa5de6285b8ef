#!/bin/sh
# Writes the configuration or copies the mounted one, formats the folders, and runs the user's own scripts.
set -eu
mounted=${KAFKA_MOUNTED_CONF_DIR:-/bitnami/kafka/config} final=${KAFKA_CONF_FILE:-/opt/bitnami/kafka/config/server.properties}

# Commands that compute settings which differ between nodes.
[ -z "${KAFKA_NODE_ID_COMMAND-}" ] || export KAFKA_CFG_NODE_ID="$(eval "$KAFKA_NODE_ID_COMMAND")"
[ -z "${KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND-}" ] ||
  export KAFKA_CFG_CONTROLLER_QUORUM_VOTERS="$(eval "$KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND")"

# A file that is there without this mark was mounted by the user, and must not be overwritten.
[ -s "$final" ] || touch "$final.generated"
is_given() { [ -f "$mounted/server.properties" ] || [ ! -e "$final.generated" ]; }

# A mounted volume may hide these folders.
[ ! -d "$mounted" ] || cp -RL "$mounted/." "${final%/*}/"
mkdir -p /bitnami/kafka/data 2>/dev/null || true
is_given || ottla image bitnami "$final"

id=${KAFKA_CLUSTER_ID:-${KAFKA_KRAFT_CLUSTER_ID:-}}
if [ "${KAFKA_SKIP_KRAFT_STORAGE_INIT:-false}" = false ] && grep -q '^process.roles=' "$final" && ! kafka-storage.sh info -c "$final" >/dev/null 2>&1; then
  set --
  while read -r user; do
    [ -z "$user" ] || set -- "$@" --add-scram "$user"
  done <<END
$(is_given || ottla image bitnami-users)
END
  kafka-storage.sh format --ignore-formatted --cluster-id="${id:-$(kafka-storage.sh random-uuid)}" -c "$final" "$@" \
    ${KAFKA_INITIAL_CONTROLLERS:+--initial-controllers="$KAFKA_INITIAL_CONTROLLERS"}
fi

ran=/bitnami/kafka/.user_scripts_initialized
[ -e "$ran" ] || for script in /docker-entrypoint-initdb.d/*.sh; do
  case $script in *'*'*) continue ;; esac
  if [ -x "$script" ]; then "$script"; else . "$script"; fi
  touch "$ran"
done
