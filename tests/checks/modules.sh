#!/usr/bin/env bash
# Generates graphs of modules, and checks that a node evaluates each one as Node.js evaluates esbuild's bundle of it.
#
#   tests/checks/modules.sh ONRUSH [COUNT [FIRST]]      COUNT graphs (default 100), from the seed FIRST (default 1)
#
# Without Node.js or esbuild, prints `skipped: REASON` and exits with 0.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/modules.sh ONRUSH [COUNT [FIRST]]}")
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

use_command node "to run esbuild's bundles" nodejs
use_conda esbuild esbuild=0.28.0

start_node "$binary" --insecure
ONRUSH=$binary ONRUSH_API=$api ONRUSH_GATEWAY=$gateway ESBUILD=$conda/bin/esbuild \
  node "$root/tests/checks/modules/compare.mjs" "${2:-100}" "${3:-1}"
