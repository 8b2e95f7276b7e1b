#!/usr/bin/env bash
# Builds the image `onrush-base:bookworm-3` from Debian packages, for machines without a registry.
# Needs root, debootstrap and Docker. Uses the Debian mirror that apt is configured with.
set -euo pipefail

# shellcheck source=scripts/lib/packages.sh
source "$(dirname "$0")/../scripts/lib/packages.sh"

# Change the number together with the packages: existing images are reused by tag.
readonly TAG="${ONRUSH_BASE_IMAGE:-onrush-base:bookworm-3}"
readonly SUITE=bookworm
# Programs need bubblewrap. ip(8) is for the network tests, curl for the health check, tini reaps orphaned processes.
readonly PACKAGES=bubblewrap,ca-certificates,curl,iproute2,tini

say() { printf 'base-image: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# The first Debian mirror in apt's configuration, which has two file formats, or the public one.
mirror() {
  local found
  found=$(sed -n -E \
    -e 's/^deb(-src)?[[:space:]]+(\[[^]]*\][[:space:]]+)?(https?:[^[:space:]]*debian\/?)[[:space:]].*/\3/p' \
    -e 's/^URIs:[[:space:]]*(https?:[^[:space:]]*debian\/?)([[:space:]].*)?$/\1/p' \
    /etc/apt/sources.list /etc/apt/sources.list.d/*.list /etc/apt/sources.list.d/*.sources 2>/dev/null | head -n 1 || true)
  printf '%s' "${ONRUSH_MIRROR:-${found:-http://deb.debian.org/debian}}"
}

# debootstrap reads the proxy from the environment, apt from its own files.
export_apt_proxy() {
  local proxy
  proxy=$(apt-config dump Acquire::http::Proxy 2>/dev/null | sed -n 's/.* "\(.*\)";/\1/p')
  if [[ -n $proxy && -z ${http_proxy:-} ]]; then export http_proxy=$proxy; fi
}

main() {
  if [[ ${1:-} != --force ]] && docker image inspect "$TAG" >/dev/null 2>&1; then
    say "$TAG exists already; --force rebuilds it"
    return
  fi
  [[ $(id -u) == 0 ]] || die "debootstrap needs root: run 'sudo deploy/base-image.sh'"
  command -v debootstrap >/dev/null || need_packages "to build the base image" debootstrap

  work=$(mktemp -d)
  # debootstrap leaves its mounts behind when it fails; --one-file-system keeps `rm` from deleting in them.
  trap 'umount "$work/root/proc" "$work/root/sys" 2>/dev/null || true; rm -rf --one-file-system "$work"' EXIT
  export_apt_proxy
  say "debootstrap $SUITE from $(mirror), about two minutes"
  debootstrap --variant=minbase --include="$PACKAGES" "$SUITE" "$work/root" "$(mirror)" >"$work/log" 2>&1 ||
    { tail -n 20 "$work/log" "$work/root/debootstrap/debootstrap.log" >&2 2>/dev/null; die "debootstrap failed"; }
  rm -rf "$work"/root/var/cache/apt/archives/*.deb "$work"/root/var/lib/apt/lists/* \
    "$work"/root/usr/share/{doc,man,locale}/*
  tar -C "$work/root" --one-file-system -c . | docker import --change 'CMD ["/bin/bash"]' - "$TAG" >/dev/null
  say "built $TAG"
}

main "$@"
