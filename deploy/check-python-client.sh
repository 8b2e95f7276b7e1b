#!/usr/bin/env bash
# Runs the tests and the example of clients/python on a private cluster of one node, and checks the types if mypy is
# installed.
#
#   deploy/check-python-client.sh ONRUSH      ONRUSH: the binary of the node
#
# Without Python 3.11 or newer, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
binary=$(realpath "${1:?usage: deploy/check-python-client.sh ONRUSH}")
cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}
readonly root binary cache
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_CA ONRUSH_GATEWAY ONRUSH_NAMESPACE
cd "$root/clients/python"

say() { printf 'python-client: %s\n' "$*"; }
skip() { printf 'skipped: %s\n' "$*"; exit 0; }
fail() { say "FAILED: $*; the last lines of the node's log:"; tail -n 20 "$work/log"; exit 1; }

python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || skip "no python3 of version 3.11 or newer"

work=$(mktemp -d)
node=
stop() {
  if [[ -n $node ]]; then kill "$node" 2>/dev/null || true; wait "$node" 2>/dev/null || true; fi
  rm -rf "$work"
}
trap stop EXIT

mkfifo "$work/out"
"$binary" start --name node-1 --data-dir "$work/data" --process-isolation none \
  --gateway 127.0.0.1:0 --api 127.0.0.1:0 --peer 127.0.0.1:0 >"$work/out" 2>"$work/log" &
node=$!
exec {output}<"$work/out"
while read -r -t 60 -u "$output" what address && [[ $what != ready ]]; do
  case $what in
    api) export ONRUSH_API=$address ;;
    gateway) export ONRUSH_GATEWAY=$address ;;
  esac
done
[[ $what == ready ]] || fail "the node did not start"
export ONRUSH_TOKEN=@$work/data/admin-token ONRUSH_CA=$work/data/ca.pem
reader=$("$binary" token create reader --allow '*:read' 2>>"$work/log") || fail "onrush token create"

READER_TOKEN=$reader timeout 120 python3 -W error -m unittest discover --start-directory tests || fail "the tests"
timeout 60 python3 example.py "$root/examples/prebuilt/echo.wasm" || fail "the example"
if command -v mypy >/dev/null; then
  mypy --cache-dir "$cache/mypy" || { say "FAILED: mypy"; exit 1; }
else
  say "the types were not checked: no mypy command"
fi
say "passed"
