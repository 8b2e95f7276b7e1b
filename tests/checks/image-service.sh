#!/usr/bin/env bash
# Tests the page of examples/image-service through Chromium. Installs Chromium and its driver if needed.
#
#   tests/checks/image-service.sh ONRUSH [--screenshots DIR]      ONRUSH: the binary of the node
#
# Without Chromium or the Python packages, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/image-service.sh ONRUSH [--screenshots DIR]}")
shift
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_browser "$root/tests/clients/browser.txt"
start_node "$binary" --insecure
"$binary" up -f "$root/examples/image-service/onrush.toml" --api "$api"
"$venv/bin/python" "$root/tests/clients/image_service_page.py" "$gateway" "$@"
echo "image service: passed"
