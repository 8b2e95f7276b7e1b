#!/usr/bin/env bash
# `./x bench handlers`: installs the load generator, Deno and esbuild, and measures typical scripts.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
readonly root

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

need_packages "to generate load and pin processes to cores" hey util-linux python3
use_conda bench-js deno=2.8 esbuild=0.28
PATH=$conda/bin:$PATH exec python3 -B "$root/tests/bench/bursts/handlers.py" "$@"
