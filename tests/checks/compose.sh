#!/usr/bin/env bash
# Tests the image and the cluster of docker-compose.yml. Removes everything afterwards.
#
# 1. Three nodes: deploys, calls through each gateway, kills a container, deploys again and restarts the container.
# 2. A private node with a memory limit: kills it, starts another container with its volume, fills its memory, and
#    stops it during a call.
#
#   tests/checks/compose.sh [BINARY]
#
# Without a running Docker daemon, the check is skipped (scripts/lib/skip.sh).
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
binary=${1:-${CARGO_TARGET_DIR:-$root/target}/release/onrush}
project=onrushcheck$$
# The container of the private node, and its volume.
private=$project-private
readonly root binary project private

# Docker chooses free ports, so that the test works beside a running cluster.
export ONRUSH_IMAGE="onrush:check-$$" ONRUSH_BIND=127.0.0.1
export ONRUSH_GATEWAY_1=0 ONRUSH_GATEWAY_2=0 ONRUSH_GATEWAY_3=0 ONRUSH_API_1=0 ONRUSH_API_2=0 ONRUSH_API_3=0
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE

# The memory of the private node in bytes, and the time that it has to stop in seconds (docs/reference/settings.md).
readonly MEMORY=$((512 << 20)) STOP_TIMEOUT=60

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

say() { printf 'compose: %s\n' "$*"; }

fail() {
  say "FAILED: $*"
  compose ps || true
  compose logs --no-color --tail 30 || true
  docker logs --tail 30 "$private" 2>&1 || true
  exit 1
}

# The gate does not set up a daemon.
timeout 15 docker info >/dev/null 2>&1 || skip_unsupported "no Docker daemon responds"
if docker compose version >/dev/null 2>&1; then
  compose_command=(docker compose)
else
  use_command docker-compose "to run a cluster in containers" docker-compose
  compose_command=(docker-compose)
fi
[[ -x $binary ]] || { say "FAILED: $binary does not exist: build it first"; exit 1; }

compose() { "${compose_command[@]}" -p "$project" -f "$root/docker-compose.yml" "$@"; }

tear_down() {
  compose down --volumes --timeout 5 >/dev/null 2>&1 || true
  docker rm --force "$private" >/dev/null 2>&1 || true
  docker volume rm "$private" >/dev/null 2>&1 || true
  docker image rm "$ONRUSH_IMAGE" >/dev/null 2>&1 || true
}
reply=$(mktemp)
trap 'tear_down; rm -f "$reply"' EXIT

# address NODE PORT: the address at which a container's port is published. It changes with every restart.
address() { compose port "$1" "$2" | tr -d '\r'; }

# until_ok SECONDS WHAT COMMAND...: repeats a command until it succeeds, and prints how long that took.
until_ok() {
  local limit=$1 what=$2 started=$SECONDS
  shift 2
  until "$@" >/dev/null 2>&1; do
    ((SECONDS - started < limit)) || fail "$what: not within $limit s"
    sleep 0.2
  done
  say "$what after $((SECONDS - started)) s"
}

ready() { curl -fsS --max-time 2 "http://$(address "$1" 8080)/readyz"; }
deploy() { timeout 20 "$binary" --api "http://$(address "$1" 7070)" deploy "$2" --wasm examples/prebuilt/hello.wasm; }

# call NODE FUNCTION: a call through this node's gateway must return 200.
call() {
  local status
  status=$(curl -sS -o /dev/null --max-time 10 -w '%{http_code}' "http://$(address "$1" 8080)/function/$2") ||
    fail "a call of $2 through $1 was not answered"
  [[ $status == 200 ]] || fail "a call of $2 through $1 was answered with $status"
}

# calls NODE FUNCTION COUNT: the same for many calls. Looks the address up only once, which takes longer than a call.
calls() {
  local node=$1 function=$2 count=$3 good
  good=$(curl -s -o /dev/null --max-time 10 -w '%{http_code}\n' \
    "http://$(address "$node" 8080)/function/$function?n=[1-$count]" | grep -c '^200$' || true)
  [[ $good == "$count" ]] || fail "$good of $count calls of $function through $node were answered with 200"
}

# start_private: starts the private node in a new container with the present volume. Sets `admin`, its token, and
# `gateway`, its address.
start_private() {
  docker run --detach --name "$private" --memory "$MEMORY" --stop-timeout "$STOP_TIMEOUT" --volume "$private:/data" \
    --publish 127.0.0.1::8080 --publish 127.0.0.1::7070 "$ONRUSH_IMAGE" start --data-dir /data >/dev/null ||
    fail "docker run"
  until_ok 120 "the private node is healthy" inspect_private '{{eq .State.Health.Status "healthy"}}'
  admin=$(docker exec "$private" cat /data/admin-token)
  gateway=https://$(docker port "$private" 8080)
}

# inspect_private CONDITION: whether a condition on the container's state is true.
inspect_private() { [[ $(docker inspect --format "$1" "$private") == true ]]; }

# private_curl URL [OPTION...]: a request with the admin token. The certificate is the cluster's own.
private_curl() { curl -sk --max-time 30 -H "authorization: Bearer $admin" "$@"; }

private_status() { private_curl "$gateway/function/$1" -o /dev/null -w '%{http_code}'; }

# is_running_call: whether the private node runs a call.
is_running_call() {
  [[ $(private_curl "https://$(docker port "$private" 7070)/metrics") =~ onrush_worker_running_calls\ [1-9] ]]
}

"$root/deploy/image.sh" "$binary"
compose up -d --no-build >/dev/null 2>&1 || fail "compose up"
for node in node1 node2 node3; do until_ok 120 "$node is ready" ready "$node"; done

deploy node1 hello >/dev/null || fail "the deploy of hello through node1"
for node in node1 node2 node3; do call "$node" hello; done
say "deployed through node1, called through each gateway"

# node1 is the first seed, which formed the cluster and is its first leader: the worst node to lose.
compose kill node1 >/dev/null 2>&1 || fail "compose kill node1"
for node in node2 node3; do calls "$node" hello 50; done
say "node1 killed; 50 calls through each of the others answered"
until_ok 30 "a deploy through node2 succeeds" deploy node2 second
for node in node2 node3; do call "$node" second; done

compose start node1 >/dev/null 2>&1 || fail "compose start node1"
until_ok 60 "node1 is back" ready node1
until_ok 30 "node1 serves what was deployed while it was down" \
  curl -fsS --max-time 5 "http://$(address node1 8080)/function/second"
compose kill >/dev/null 2>&1 || fail "compose kill"

start_private
timeout 60 "$binary" --api "$(docker port "$private" 7070)" --token "$admin" \
  deploy guest --wasm tests/guests/prebuilt/hostile.wasm --memory 128MiB >/dev/null || fail "a private deploy"
docker kill "$private" >/dev/null || fail "docker kill"
docker rm "$private" >/dev/null || fail "docker rm"
start_private
until_ok 30 "a new container serves what the killed one has stored" private_curl --fail "$gateway/function/guest"

# Each call takes memory until it reaches a limit. Together they would need far more than the container has.
[[ $(docker logs "$private" 2>&1) == *"bytes=$((MEMORY / 2))"* ]] || fail "the node does not know its memory limit"
private_curl --parallel --parallel-max 50 "$gateway/function/guest/allocate?n=[1-50]" >/dev/null || true
inspect_private '{{and .State.Running (not .State.OOMKilled)}}' || fail "the private node ran out of memory"
[[ $(private_status guest) == 200 ]] || fail "the private node does not answer after calls that took all memory"
say "calls that take all memory do not end the node"

private_status "guest/sleep?4000" >"$reply" &
call=$!
until_ok 20 "a slow call runs" is_running_call
started=$SECONDS
docker stop "$private" >/dev/null || fail "docker stop"
wait "$call" || true
[[ $(cat "$reply") == 200 ]] || fail "a call that ran when the node was stopped was answered with $(cat "$reply")"
inspect_private '{{eq .State.ExitCode 0}}' || fail "the node was killed, because it did not stop within $STOP_TIMEOUT s"
say "stopped after $((SECONDS - started)) s, with its last call answered"
say "passed"
