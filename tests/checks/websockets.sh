#!/usr/bin/env bash
# Runs the Autobahn test suite against a function that echoes the messages of a channel's WebSocket.
#
#   tests/checks/websockets.sh ONRUSH [REPORTS]      ONRUSH: the binary of the node; REPORTS: keeps the suite's reports
#
# The suite needs Python 2.7. Without micromamba to install that, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/websockets.sh ONRUSH [REPORTS]}")
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_conda autobahn python=2.7 pip
if [[ ! -x $conda/bin/wstest ]]; then
  "$conda/bin/python" -m pip install --quiet autobahntestsuite==25.10.1 || skip "autobahntestsuite is not available"
fi

start_node "$binary" --insecure
"$binary" up -f "$root/tests/checks/websockets" --api "$api"
reports=${2:-$work/reports}
# Sections 12 and 13 are about compression, an extension that the gateway does not offer.
cat >"$work/suite.json" <<EOF
{
  "outdir": "$reports",
  "servers": [{ "agent": "onrush", "url": "ws${gateway#http}/function/echo" }],
  "cases": ["*"],
  "exclude-cases": ["12.*", "13.*"]
}
EOF
"$conda/bin/wstest" --mode fuzzingclient --spec "$work/suite.json" >"$work/suite.log" 2>&1 ||
  { tail "$work/suite.log"; exit 1; }
python3 -B "$root/tests/checks/websockets/verdict.py" "$reports/index.json"
echo "websockets: passed"
