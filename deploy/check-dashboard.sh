#!/usr/bin/env bash
# Tests the dashboard through Chromium, on a private cluster of one node. Installs Chromium and its driver if needed.
#
#   deploy/check-dashboard.sh ONRUSH [--screenshots DIR] [--measure]      ONRUSH: the binary of the node
#
# Without Chromium or the Python packages, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
binary=$(realpath "${1:?usage: deploy/check-dashboard.sh ONRUSH [--screenshots DIR] [--measure]}")
shift
cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}
readonly root binary cache requirements=$root/tests/clients/browser.txt
unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE

# shellcheck source=deploy/lib/packages.sh
source "$root/deploy/lib/packages.sh"

say() { printf 'dashboard: %s\n' "$*"; }
skip() { printf 'skipped: %s\n' "$*"; exit 0; }

# In a subshell, because it exits if it cannot install.
command -v chromium >/dev/null || (need_packages "to test the dashboard" chromium fonts-dejavu-core) || true
command -v chromium >/dev/null || skip "no chromium command"
python3 -c 'import ensurepip, venv' 2>/dev/null || skip "no python3 with venv (Debian: python3-venv)"
venv=$cache/browser/$({ cat "$requirements"; python3 --version; } | sha256sum | cut -c 1-16)
if [[ ! -f $venv/complete ]]; then
  rm -rf "$venv"
  python3 -m venv "$venv"
  "$venv/bin/python" -m pip install --quiet -r "$requirements" || skip "the packages of $requirements are not available"
  touch "$venv/complete"
fi

work=$(mktemp -d)
node=
stop() {
  if [[ -n $node ]]; then kill "$node" 2>/dev/null || true; wait "$node" 2>/dev/null || true; fi
  rm -rf "$work"
}
trap stop EXIT

"$binary" start --name node-1 --data-dir "$work/data" --process-isolation none \
  --gateway 127.0.0.1:0 --api 127.0.0.1:0 --peer 127.0.0.1:0 >"$work/out" 2>"$work/log" &
node=$!
for ((waited = 0; waited < 600; waited++)); do
  grep -qsx ready "$work/out" && break
  kill -0 "$node" 2>/dev/null || break
  sleep 0.1
done
grep -qx ready "$work/out" || { say "FAILED: the node did not start"; cat "$work/log"; exit 1; }
api=$(sed -n 's/^api //p' "$work/out")
admin=$(<"$work/data/admin-token")
reader=$("$binary" token create reader --allow '*:read' --api "$api" --token "$admin" 2>>"$work/log")

if ! "$venv/bin/python" "$root/tests/clients/dashboard.py" "$api" --token "$admin" --reader-token "$reader" "$@"; then
  say "FAILED; the last lines of the node's log:"
  tail -n 20 "$work/log"
  exit 1
fi
say "passed"
