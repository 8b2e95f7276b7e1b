#!/usr/bin/env bash
# Installs each package of scripts/release.sh on a clean Debian, starts a node and calls a function. Run by
# `./x release --check`; not part of `./x test`, because it needs a release build.
#
#   tests/checks/release.sh DIR
#
# The containers have no network. They run ONRUSH_BASE_IMAGE or the image of deploy/base-image.sh; for the wheel, Python
# from Debian's mirror is added to it.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
dist=$(realpath -m "${1:?usage: tests/checks/release.sh DIR}")
readonly root dist project=onrushrelease$$ base=${ONRUSH_BASE_IMAGE:-onrush-base:bookworm-3}

say() { printf 'release: %s\n' "$*"; }
fail() { say "FAILED: $*"; exit 1; }

[[ -f $dist/SHA256SUMS ]] || fail "$dist has no packages: run './x release' first"
(cd "$dist" && sha256sum --check --quiet SHA256SUMS) || fail "the checksums do not match"
timeout 15 docker info >/dev/null 2>&1 || fail "the check needs Docker, which is missing or does not respond"
docker image inspect "$base" >/dev/null 2>&1 || "$root/deploy/base-image.sh"

log=$(mktemp)
tear_down() {
  docker rm --force "$project" >/dev/null 2>&1 || true
  docker image rm "$project" >/dev/null 2>&1 || true
  rm -f "$log"
}
trap tear_down EXIT

# check KIND SUFFIX IMAGE: the file is that of SHA256SUMS, since the directory may also have older ones.
check() {
  local file
  file=$(awk '{ print $2 }' "$dist/SHA256SUMS" | grep "$2\$") || fail "SHA256SUMS lists no $1"
  timeout 300 docker run --rm --init --name "$project" --network none \
    --volume "$dist/$file:/check/$file:ro" \
    --volume "$root/tests/checks/try-package.sh:/check/try-package.sh:ro" \
    --volume "$root/examples/prebuilt/echo.wasm:/check/echo.wasm:ro" \
    "$3" bash /check/try-package.sh "$1" "/check/$file" >"$log" 2>&1 || { cat "$log"; fail "$file"; }
  say "$file: installed, served a call"
}

add_python() {
  DOCKER_BUILDKIT=0 docker build --quiet --force-rm --network host --tag "$project" - >"$log" 2>&1 <<TEXT
FROM $base
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends python3-venv
TEXT
}

check tarball .tar.gz "$base"
check deb .deb "$base"
add_python || { cat "$log"; fail "Python could not be installed"; }
check wheel .whl "$project"
say "passed"
