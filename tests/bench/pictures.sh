#!/usr/bin/env bash
# Measures `pictures` beside libvips: `./x bench pictures ONRUSH [--nodes N] [--rounds N]`. Installs what it needs.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
readonly root

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

need_packages "for photos and fonts" lomiri-wallpapers-16.04 fonts-dejavu-core fonts-noto-cjk fonts-noto-color-emoji
use_venv libvips "$root/tests/bench/pictures/requirements.txt"
VIPS_CONCURRENCY=1 exec "$venv/bin/python" -B "$root/tests/bench/pictures/run.py" "$@"
