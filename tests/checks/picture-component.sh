#!/usr/bin/env bash
# Compares the results of the picture component with Pillow, reads its text, and sends it bad files.
#
#   tests/checks/picture-component.sh ONRUSH [TEST...]      ONRUSH: the binary of the node
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/picture-component.sh ONRUSH [TEST...]}")
shift
readonly root binary

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=scripts/lib/node.sh
source "$root/scripts/lib/node.sh"

[[ -f /usr/share/fonts/truetype/dejavu/DejaVuSerif.ttf ]] || need_packages "to render text" fonts-dejavu-core
[[ -f /usr/share/fonts/truetype/noto/NotoColorEmoji.ttf ]] || need_packages "to render emoji" fonts-noto-color-emoji
[[ -f /usr/share/fonts/truetype/noto/NotoSansThai-Regular.ttf ]] || need_packages "to render scripts" fonts-noto-core
[[ -f /usr/share/fonts/opentype/noto/NotoSansCJK-Regular.ttc ]] || need_packages "to render Chinese" fonts-noto-cjk
use_venv python "$root/tests/programs/python.txt"
start_node "$binary" --insecure
# As an ordinary function, with the memory that the built-in one has.
"$binary" deploy component --wasm "$root/crates/pictures/prebuilt/component.wasm" --memory 512MiB --timeout 100s \
  --api "$api"
"$venv/bin/python" -B "$root/tests/pictures/component_test.py" "$gateway/function/component" "$@"
echo "picture component: passed"
