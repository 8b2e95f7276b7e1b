#!/usr/bin/env bash
# Runs deploy/onrush.service under systemd, which is PID 1 of three containers that form a private cluster. Kills a
# node and a machine, limits the memory of a node and fills it, and stops a node during a call. Removes everything
# afterwards. Takes more than a minute, so it is not part of `./x test`.
#
#   tests/checks/service.sh [BINARY]
#
# The containers are Debian with systemd from its mirror, on ONRUSH_BASE_IMAGE or the image of deploy/base-image.sh.
# Without Docker, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath -m "${1:-${CARGO_TARGET_DIR:-$root/target}/release/onrush}")
cd "$root"
# The name of the network and of the image, and the prefix of the containers.
project=onrushservice$$
readonly root binary project
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE

readonly NODES=(node1 node2 node3)
# MemoryMax= of a node, in bytes.
readonly MEMORY=$((512 << 20))

say() { printf 'service: %s\n' "$*"; }
skip() { printf 'skipped: %s\n' "$*"; exit 0; }

fail() {
  local node
  say "FAILED: $*"
  for node in "${NODES[@]}"; do on "$node" journalctl --no-pager --unit onrush --lines 20 || true; done
  exit 1
}

command -v docker >/dev/null || skip "no docker command"
timeout 15 docker info >/dev/null 2>&1 || skip "the Docker daemon does not respond"
[[ -x $binary ]] || { say "FAILED: $binary does not exist: build it first"; exit 1; }

tear_down() {
  docker rm --force "${NODES[@]/#/$project-}" >/dev/null 2>&1 || true
  docker network rm "$project" >/dev/null 2>&1 || true
  docker image rm "$project" >/dev/null 2>&1 || true
}
work=$(mktemp -d)
trap 'tear_down; rm -rf "$work"' EXIT

# on NODE COMMAND...: runs a command as root of a machine.
on() { docker exec --interactive "$project-$1" "${@:2}"; }

# property NODE NAME: a property of the service.
property() { on "$1" systemctl show --value --property "$2" onrush; }

# address NODE PORT: the address at which a machine's port is published. It changes with every boot.
address() { docker port "$project-$1" "$2"; }

# until_ok SECONDS WHAT COMMAND...: repeats a command until it succeeds, and prints how long that took.
until_ok() {
  local limit=$1 what=$2 started=$SECONDS
  shift 2
  until "$@" >/dev/null 2>&1; do
    ((SECONDS - started < limit)) || fail "$what: not within $limit s"
    sleep 0.5
  done
  say "$what after $((SECONDS - started)) s"
}

# request NODE PORT PATH [OPTION...]: a request with the admin token. The certificate is the cluster's own.
request() { curl -sk --max-time 30 -H "authorization: Bearer ${admin:-}" "https://$(address "$1" "$2")$3" "${@:4}"; }

is_ready() { request "$1" 8080 /readyz --fail; }
serves() { request "$1" 8080 /function/guest --fail; }
is_running_call() { [[ $(request "$1" 7070 /metrics) =~ onrush_worker_running_calls\ [1-9] ]]; }
has_restarted() { [[ $(property "$1" NRestarts) == 1 ]] && serves "$1"; }
has_logged() { [[ $(on "$1" journalctl --unit onrush) == *"$2"* ]]; }
has_failed() { [[ $(property "$1" ActiveState) == failed ]]; }
has_booted() { [[ $(on "$1" systemctl is-system-running) =~ running|degraded ]]; }
client() { timeout 120 "$binary" --api "$(address node1 7070)" --token "$admin" "$@"; }
has_three_voters() { [[ $(client node list -o json | grep -cE '"voter": ?true') == 3 ]]; }

# Installs the node as the comment in onrush.service says.
build_image() {
  [[ -n ${ONRUSH_BASE_IMAGE:-} ]] || deploy/base-image.sh
  strip -o "$work/onrush" "$binary" 2>/dev/null || cp "$binary" "$work/onrush"
  cp deploy/onrush.service "$work/"
  cat >"$work/Dockerfile" <<DOCKERFILE
FROM ${ONRUSH_BASE_IMAGE:-onrush-base:bookworm-3}
RUN apt-get update && apt-get install -y --no-install-recommends systemd && \
    useradd --system --home-dir /var/lib/onrush --shell /usr/sbin/nologin onrush
COPY onrush /usr/local/bin/
COPY onrush.service /etc/systemd/system/
DOCKERFILE
  DOCKER_BUILDKIT=0 docker build --force-rm --network host -t "$project" "$work" >"$work/log" 2>&1 ||
    { tail -n 20 "$work/log"; say "FAILED: docker build"; exit 1; }
}

# boot NODE: a machine without the node. systemd has to create control groups, which Docker mounts read-only. In a
# namespace of their own, these are only the groups below that of the container.
boot() {
  # shellcheck disable=SC2016 # for the shell in the container
  docker run --detach --name "$project-$1" --hostname "$1" --network "$project" --network-alias "$1" \
    --cgroupns private --cap-add SYS_ADMIN --security-opt apparmor=unconfined --tmpfs /run --tmpfs /run/lock \
    --env container=docker --publish 127.0.0.1::8080 --publish 127.0.0.1::7070 "$project" sh -ec '
      for groups in $(findmnt --raw --noheadings --output TARGET --submounts /sys/fs/cgroup); do
        mount -o remount,bind,rw "$groups"
      done
      exec /lib/systemd/systemd' >/dev/null || fail "docker run"
  until_ok 60 "$1 has booted" has_booted "$1"
}

# configure NODE [SETTING...]: writes the settings file.
configure() {
  printf '%s\n' 'seeds = ["node1:7071"]' "advertise = \"$1\"" "${@:2}" |
    on "$1" install -m 0640 -g onrush /dev/stdin /etc/onrush.toml
}

build_image
docker network create "$project" >/dev/null
for node in "${NODES[@]}"; do boot "$node"; done

configure node1 'sedes = []'
on node1 systemctl enable --quiet --now onrush || true
until_ok 20 "a node with invalid settings is not started again" has_failed node1
[[ $(property node1 ExecMainStatus) == 2 ]] || fail "invalid settings: status $(property node1 ExecMainStatus)"

configure node1
on node1 systemctl start onrush
until_ok 120 "node1 is ready" is_ready node1
admin=$(on node1 cat /var/lib/onrush/admin-token)
join=$(on node1 cat /var/lib/onrush/join-token)
for node in node2 node3; do
  configure "$node" "join-token = \"$join\""
  on "$node" systemctl enable --quiet --now onrush
done
for node in node2 node3; do until_ok 120 "$node is ready" is_ready "$node"; done
until_ok 60 "three nodes vote" has_three_voters
client deploy guest --wasm tests/guests/prebuilt/hostile.wasm --memory 128MiB >/dev/null || fail "a deploy"
for node in "${NODES[@]}"; do serves "$node" >/dev/null || fail "a call through $node"; done

# node1 has formed the cluster and is its first leader: the worst node to lose.
on node1 systemctl kill --kill-who main --signal KILL onrush
until_ok 60 "systemd has restarted the killed node, which serves" has_restarted node1

docker kill "$project-node2" >/dev/null
docker start "$project-node2" >/dev/null
until_ok 60 "a machine that lost its power serves" serves node2

# From here on, only node1 runs calls.
for node in node2 node3; do client node cordon "$node" >/dev/null || fail "node cordon $node"; done

printf '[Service]\nMemoryMax=%d\n' "$MEMORY" |
  on node1 install -D -m 0644 /dev/stdin /etc/systemd/system/onrush.service.d/override.conf
on node1 systemctl daemon-reload
on node1 systemctl restart onrush
until_ok 60 "node1 serves with MemoryMax=" serves node1
has_logged node1 "bytes=$((MEMORY / 2))" || fail "the node does not know the memory limit of its service"
# Each call takes memory until it reaches a limit. Together they would need far more than the service has.
process=$(property node1 MainPID)
request node1 8080 '/function/guest/allocate?n=[1-50]' --parallel --parallel-max 50 >"$work/replies" 2>&1 || true
grep -q 'no memory left for functions' "$work/replies" || fail "the calls did not reach the node's memory limit"
[[ $(property node1 MainPID) == "$process" ]] || fail "the node ran out of memory"
until_ok 20 "calls have taken all memory, and the same process serves" serves node1

request node1 8080 '/function/guest/sleep?6000' -o /dev/null -w '%{http_code}' >"$work/status" &
call=$!
until_ok 20 "a slow call runs" is_running_call node1
started=$SECONDS
on node1 systemctl stop onrush
wait "$call" || true
[[ $(<"$work/status") == 200 ]] || fail "a call that ran when the node was stopped got $(<"$work/status")"
[[ $(property node1 Result) == success ]] || fail "the node has stopped with the result $(property node1 Result)"
say "stopped after $((SECONDS - started)) s, with its last call answered"
say "passed"
