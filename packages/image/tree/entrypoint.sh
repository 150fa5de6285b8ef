#!/bin/sh
# Redpanda's and Bitnami's images both have an entry point of this name.
case ${1-} in
  rpk) shift && exec rpk "$@" ;;
  redpanda) exec rpk "$@" ;;
  *) exec /opt/bitnami/scripts/kafka/entrypoint.sh "$@" ;;
esac
