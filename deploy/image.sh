#!/usr/bin/env bash
# Builds the image `onrush:local` from a compiled binary. Works without a registry.
#
#   deploy/image.sh [BINARY]     default: the release binary of this checkout
#
# The base image is the first available of: ONRUSH_BASE_IMAGE, an existing image of deploy/base-image.sh,
# debian:bookworm-slim from a registry, a new image of deploy/base-image.sh (needs root).
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(dirname "$here")
readonly here root
readonly IMAGE="${ONRUSH_IMAGE:-onrush:local}"
readonly LOCAL_BASE=onrush-base:bookworm-3
readonly PUBLIC_BASE=debian:bookworm-slim

say() { printf 'image: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

have_image() { docker image inspect "$1" >/dev/null 2>&1; }

base() {
  if [[ -n ${ONRUSH_BASE_IMAGE:-} ]]; then echo "$ONRUSH_BASE_IMAGE"; return; fi
  local image
  for image in "$LOCAL_BASE" "$PUBLIC_BASE"; do
    if have_image "$image"; then echo "$image"; return; fi
  done
  if timeout 60 docker pull --quiet "$PUBLIC_BASE" >/dev/null 2>&1; then echo "$PUBLIC_BASE"; return; fi
  say "no registry is reachable: building the base image"
  "$here/base-image.sh" >&2
  echo "$LOCAL_BASE"
}

# add_notices FOLDER: the notices describe this checkout, and listing its crates takes Cargo.
add_notices() {
  install -D -m 0644 -t "$1" "$root/LICENSE"
  if ! command -v cargo >/dev/null || ! command -v python3 >/dev/null ||
    ! python3 "$root/scripts/release/make_notices.py" >"$1/THIRD-PARTY-NOTICES"; then
    rm -f "$1/THIRD-PARTY-NOTICES"
    say "the image lacks third-party notices, which take Python and Cargo: add them before you distribute it"
  fi
}

main() {
  local binary=${1:-${CARGO_TARGET_DIR:-$root/target}/release/onrush}
  [[ -x $binary ]] || die "$binary is not an executable: run 'cargo build --release -p onrush', or pass another path"
  local from
  from=$(base)

  context=$(mktemp -d)
  trap 'rm -rf "$context"' EXIT
  # Most of a binary is debug information.
  strip -o "$context/onrush" "$binary" 2>/dev/null || cp "$binary" "$context/onrush"
  chmod 755 "$context/onrush"
  add_notices "$context/doc"
  say "building $IMAGE from $binary on $from"
  # Every Docker version has the classic builder, without a plug-in.
  export DOCKER_BUILDKIT=0
  local base
  base=$(docker build --quiet --target base --build-arg "BASE=$from" -f "$here/Dockerfile" "$context" 2>"$context/log") ||
    { cat "$context/log" >&2; die "docker build of the stage base failed"; }
  printf 'FROM %s\nCOPY onrush /usr/local/bin/onrush\nCOPY doc /usr/share/doc/onrush\n' "$base" >"$context/Dockerfile"
  docker build --quiet -t "$IMAGE" "$context" >/dev/null 2>"$context/log" ||
    { cat "$context/log" >&2; die "docker build failed"; }
  docker run --rm "$IMAGE" --version >/dev/null 2>"$context/log" ||
    { cat "$context/log" >&2; die "$binary does not run on $from, perhaps because its glibc is older: set ONRUSH_BASE_IMAGE to another image"; }
  say "built $IMAGE"
}

main "$@"
