#!/bin/sh
# Adds the missing keys to the release's Secret, once a minute. Does nothing unless the node of this pod has an admin
# token in its data directory, as the one that formed the cluster has.
set -eu

account=/var/run/secrets/kubernetes.io/serviceaccount
export ONRUSH_API=127.0.0.1:7070 ONRUSH_TOKEN="@$ONRUSH_DATA_DIR/admin-token"

request_secret() {
  curl --fail --silent --show-error --max-time 30 --cacert "$account/ca.crt" \
    --oauth2-bearer "$(cat "$account/token")" "$@" "$SECRET_URL"
}

# create_token PURPOSE FLAG...: the time keeps the name apart from that of a token that was never stored.
create_token() {
  name=kubernetes-$1-$(date +%s)
  shift
  onrush token create "$name" --expires 10y "$@"
}

# store_if_missing KEY COMMAND...: the value is the output of the command.
store_if_missing() {
  key=$1
  shift
  case $secret in *"\"$key\":"*) return 0 ;; esac

  value=$("$@") || return 1
  printf '{"data": {"%s": "%s"}}' "$key" "$(printf %s "$value" | base64 -w 0)" |
    request_secret --request PATCH --header 'Content-Type: application/merge-patch+json' --data @- >/dev/null ||
    return 1
  echo "stored $key"
}

store_missing_keys() {
  secret=$(request_secret) &&
    store_if_missing admin-token cat "$ONRUSH_DATA_DIR/admin-token" &&
    store_if_missing ca.pem cat "$ONRUSH_DATA_DIR/ca.pem" &&
    store_if_missing join-token create_token control --join 1000 &&
    store_if_missing ephemeral-token create_token workers --join 1000000000 --ephemeral &&
    # Every token may read `wanted_workers`. This one is for a namespace that need not exist.
    store_if_missing stats-token create_token stats --allow autoscaler:read
}

while true; do
  if [ -s "$ONRUSH_DATA_DIR/admin-token" ] && store_missing_keys; then sleep 60; else sleep 3; fi
done
