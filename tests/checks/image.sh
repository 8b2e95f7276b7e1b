#!/usr/bin/env bash
# Tests the image with a private node and a memory limit: kills the node, starts another container with its volume,
# fills its memory, and stops it during a call. Removes everything afterwards.
#
#   tests/checks/image.sh BINARY
#
# Without a running Docker daemon, the check is skipped (scripts/lib/skip.sh).
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/image.sh BINARY}")
cd "$root"
# The container of the private node, and its volume.
private=onrushcheck$$
readonly root binary private

export ONRUSH_IMAGE="onrush:check-$$"
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE

# The memory of the private node in bytes, and the time that it has to stop in seconds (docs/reference/settings.md).
readonly MEMORY=$((512 << 20)) STOP_TIMEOUT=60

# shellcheck source=scripts/lib/skip.sh
source "$root/scripts/lib/skip.sh"

say() { printf 'image: %s\n' "$*"; }

fail() {
  say "FAILED: $*"
  docker logs --tail 30 "$private" 2>&1 || true
  exit 1
}

# The gate does not set up a daemon.
timeout 15 docker info >/dev/null 2>&1 || skip_unsupported "no Docker daemon responds"

tear_down() {
  docker rm --force "$private" >/dev/null 2>&1 || true
  docker volume rm "$private" >/dev/null 2>&1 || true
  docker image rm "$ONRUSH_IMAGE" >/dev/null 2>&1 || true
}
reply=$(mktemp)
trap 'tear_down; rm -f "$reply"' EXIT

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
