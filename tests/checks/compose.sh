#!/usr/bin/env bash
# Builds an image of this binary with a firewall, and lets onrush-chaos break the cluster of docker-compose.yml in it.
# `./x chaos compose` and `./x test` build that program first.
#
#   tests/checks/compose.sh BINARY [SCENARIO... | list | short | all] [OPTION...]
#
# Without a running Docker daemon, the check is skipped (scripts/lib/skip.sh).
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/compose.sh BINARY [SCENARIO...]}")
shift
cd "$root"
target=${ONRUSH_X_TARGET:-${CARGO_TARGET_DIR:-$root/target}}
readonly root binary target plain_image=onrush:check-$$ image=onrush:chaos-$$ logs=$target/chaos/compose
readonly chaos=("$target/debug/onrush-chaos" --binary "$binary" --logs "$logs" --image "$image" "$@")

# They would override the test's own ports, image and cluster.
unset ONRUSH_{API,TOKEN,CONTEXT,GATEWAY,NAMESPACE,IMAGE,BIND,ISOLATION} ONRUSH_{GATEWAY,API}_{1,2,3,4}

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

[[ ! " $* " =~ \ (list|--help|-h)\  ]] || exec "${chaos[@]}"

# The gate does not set up a daemon.
timeout 15 docker info >/dev/null 2>&1 || skip_unsupported "no Docker daemon responds"
docker compose version >/dev/null 2>&1 || use_command docker-compose "to run a cluster in containers" docker-compose

trap 'docker image rm "$image" "$plain_image" >/dev/null 2>&1 || true' EXIT
ONRUSH_IMAGE=$plain_image deploy/image.sh "$binary"
output=$(DOCKER_BUILDKIT=0 docker build --force-rm --network host --tag "$image" - 2>&1 <<DOCKERFILE
FROM $plain_image
USER root
RUN apt-get update && apt-get install -y --no-install-recommends nftables
USER onrush
DOCKERFILE
) || { printf '%s\ncompose: FAILED: nftables cannot be added to the image\n' "$output"; exit 1; }

rm -rf "$logs"
"${chaos[@]}" && exit
# CI keeps no files.
grep -hE ' (WARN|ERROR) |panicked' "$logs"/*/compose.log | grep -vE 'failure_log|connection_budget' | tail -n 30 || true
exit 1
