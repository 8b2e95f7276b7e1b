#!/bin/sh
# Starts a control node. The first pod forms the cluster, and the others wait for the join token that it stores.
set -eu

token=/var/run/onrush/join-token

if [ ! -s "$token" ] && [ ! -e "$ONRUSH_DATA_DIR/trust.json" ]; then
  case $POD in
    # A cluster forms only when all its seeds answer.
    *-0) export ONRUSH_SEEDS="$ONRUSH_ADVERTISE:7071" ;;
    *)
      echo "waiting for the join token, which the container \"tokens\" of the first control pod stores" >&2
      until [ -s "$token" ]; do sleep 1; done
      ;;
  esac
fi

if [ -s "$token" ]; then export ONRUSH_JOIN_TOKEN="@$token"; fi
exec sh "$(dirname "$0")/start-node.sh" "$@"
