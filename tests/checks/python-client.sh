#!/usr/bin/env bash
# Runs the tests and the example of clients/python on a private cluster of one node, and checks the types.
#
#   tests/checks/python-client.sh ONRUSH      ONRUSH: the binary of the node
#
# Without Python 3.11 or newer, or without mypy, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/python-client.sh ONRUSH}")
cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}
readonly root binary cache
cd "$root/clients/python"

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

say() { printf 'python-client: %s\n' "$*"; }
fail() { say "FAILED: $*; the last lines of the node's log:"; tail -n 20 "$work/log"; exit 1; }

python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || skip "no python3 of version 3.11 or newer"

start_node "$binary"
export ONRUSH_API=$api ONRUSH_GATEWAY=$gateway ONRUSH_TOKEN=@$work/data/admin-token ONRUSH_CA=$work/data/ca.pem
reader=$("$binary" token create reader --allow '*:read' 2>>"$work/log") || fail "onrush token create"

READER_TOKEN=$reader timeout 120 python3 -W error -m unittest discover --start-directory tests || fail "the tests"
timeout 60 python3 example.py "$root/examples/prebuilt/echo.wasm" || fail "the example"
use_venv lint "$root/scripts/lint/python.txt"
"$venv/bin/mypy" --cache-dir "$cache/mypy" || { say "FAILED: mypy"; exit 1; }
say "passed"
