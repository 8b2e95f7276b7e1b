#!/usr/bin/env bash
# Checks the alert rules, the queries of the Grafana dashboard, and the metrics of a node, with Prometheus' promtool.
#
#   tests/checks/monitoring.sh [ONRUSH]      ONRUSH: the binary of the node; without it, its metrics are not checked
#
# Installs promtool if needed. Without it, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=${1:+$(realpath "$1")}
readonly root binary
cd "$root/deploy/monitoring"

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_command promtool "to check metrics and alert rules" prometheus

promtool check rules alerts.yml
promtool test rules "$root/tests/checks/alerts_test.yml"
python3 - "$work/dashboard.json" <<'PYTHON'
import json, sys
panels = json.load(open("grafana.json"))["panels"]
queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
rules = [{"record": f"query{i}", "expr": query.replace("$__rate_interval", "5m")} for i, query in enumerate(queries)]
json.dump({"groups": [{"name": "dashboard", "rules": rules}]}, open(sys.argv[1], "w"))
PYTHON
promtool check rules "$work/dashboard.json"

[[ -n $binary ]] || exit 0
start_node "$binary" --insecure
"$binary" deploy hello --wasm ../../examples/prebuilt/hello.wasm --api "$api" >/dev/null
"$binary" invoke hello --api "$api" >/dev/null
curl -fsS "$api/metrics" >"$work/metrics"
if ! grep -q '^onrush_function_calls_total{namespace="default",function="hello",code="ok"} 1$' "$work/metrics"; then
  echo "the metrics do not count the call of hello"
  exit 1
fi
promtool check metrics <"$work/metrics"
echo "all metrics of a node pass"
