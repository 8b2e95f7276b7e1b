#!/usr/bin/env bash
# Tests the REST API against its OpenAPI document with schemathesis, on a cluster of one node.
#
#   tests/checks/openapi.sh ONRUSH [OPTION...]      ONRUSH: the binary of the node; OPTION: of `schemathesis run`
#
# The requests are the same in each run; `--seed N --max-examples 200` tries others. Generated values become callback
# URLs and addresses of brokers, so the node runs in a network namespace that has only loopback. Without such a
# namespace or the Python packages, the check is skipped (scripts/lib/skip.sh).
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/openapi.sh ONRUSH [OPTION...]}")
shift
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_venv openapi "$root/tests/clients/openapi.txt"

if [[ -z ${OPENAPI_IS_ISOLATED:-} ]]; then
  use_command ip "to set up a network namespace" iproute2
  isolate=(unshare --net)
  [[ $(id -u) == 0 ]] || isolate+=(--map-root-user)
  "${isolate[@]}" ip link set lo up || skip_unsupported "a network namespace cannot be created"
  clean_up
  OPENAPI_IS_ISOLATED=1 exec "${isolate[@]}" "$0" "$binary" "$@"
fi
ip link set lo up

start_node "$binary" --insecure
"$binary" deploy hello --wasm "$root/examples/prebuilt/hello.wasm" --api "$api" >/dev/null
# schemathesis writes its caches into the working directory.
cd "$work"
if ! NO_PROXY=127.0.0.1 "$venv/bin/schemathesis" --config-file "$root/tests/clients/schemathesis.toml" run \
  "$api/openapi.json" --phases examples,coverage,fuzzing --seed 1 --max-examples 10 --request-timeout 20 "$@"; then
  echo "openapi: FAILED; the last lines of the node's log:"
  tail -n 20 "$work/log"
  exit 1
fi
echo "openapi: passed"
