#!/usr/bin/env bash
# `./x bench handlers`: installs the load generator, Deno and esbuild, and measures typical scripts.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
readonly root

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

need_packages "to generate load and pin processes to cores" hey util-linux python3
script=handlers.py
if [[ " $* " == *" --v8 "* ]]; then
  need_packages "to run the sandbox and the proxy" bubblewrap nginx-light
  script=engines.py
fi
use_conda bench-js esbuild=0.28
use_venv deno "$root/tests/programs/deno.txt"
PATH=$conda/bin:$venv/bin:$PATH:/usr/sbin exec python3 -B "$root/tests/bench/bursts/$script" "$@"
