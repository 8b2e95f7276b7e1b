#!/usr/bin/env bash
# Checks deploy/onrush.service with `systemd-analyze verify`, which also needs no running systemd.
#
# Installs systemd if needed. Without it, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
readonly root

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

say() { printf 'unit: %s\n' "$*"; }

use_command systemd-analyze "to check the systemd unit" systemd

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
