#!/usr/bin/env bash
# Tests the pages of examples/tickets through Chromium. Installs Chromium and its driver if needed.
#
#   tests/checks/tickets.sh ONRUSH [--screenshots DIR]      ONRUSH: the binary of the node
#
# Without Chromium or the Python packages, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/tickets.sh ONRUSH [--screenshots DIR]}")
shift
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_browser "$root/tests/clients/browser.txt"
start_node "$binary" --insecure
# So slow that the visitors after the first have to wait.
cp -r "$root/examples/tickets" "$work/tickets"
sed -i 's|600/m|10/m|' "$work/tickets/onrush.toml"
"$binary" up -f "$work/tickets" --api "$api"
"$venv/bin/python" -B "$root/tests/clients/tickets_page.py" "$gateway" "$@"
echo "tickets: passed"
