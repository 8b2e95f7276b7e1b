#!/usr/bin/env bash
# Tests examples/poster on three nodes, through Chromium and with a crowd. Installs Chromium and its driver if needed.
#
#   tests/checks/poster.sh ONRUSH [--visitors N] [--screenshots DIR]      ONRUSH: the binary of the nodes
#
# Without Chromium or the Python packages, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/poster.sh ONRUSH [--visitors N] [--screenshots DIR]}")
shift
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

use_browser "$root/tests/clients/browser.txt"
"$venv/bin/python" -B "$root/tests/pictures/poster.py" "$binary" "$@"
echo "poster: passed"
