#!/usr/bin/env bash
# Checks deploy/onrush.service with `systemd-analyze verify`, which also needs no running systemd.
#
# Without systemd, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
readonly root

say() { printf 'unit: %s\n' "$*"; }
skip() { printf 'skipped: %s\n' "$*"; exit 0; }

command -v systemd-analyze >/dev/null || skip "no systemd-analyze command"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The executable of the unit must exist. Any other stands in for it.
sed "s|/usr/local/bin/onrush |$(command -v true) |" "$root/deploy/onrush.service" >"$work/onrush.service"
status=0
systemd-analyze verify --man=no "$work/onrush.service" >"$work/log" 2>&1 || status=$?
# Mistakes such as an unknown key are warnings. Those about units of this machine do not matter.
if ((status != 0)) || grep -q 'onrush\.service' "$work/log"; then
  say "FAILED: systemd-analyze verify"
  cat "$work/log"
  exit 1
fi
say "passed"
