#!/usr/bin/env bash
# Checks the licenses and sources of all crates against deny.toml, and that the notices of packages can be generated.
set -euo pipefail

cd "$(dirname "$0")/../.."
readonly VERSION=0.19.0

# shellcheck source=scripts/lib/tools.sh
source scripts/lib/tools.sh

if command -v micromamba >/dev/null; then
  use_conda cargo-deny "cargo-deny=$VERSION"
  deny=$conda/bin/cargo-deny
elif ! deny=$(command -v cargo-deny); then
  deny=$tools_cache/cargo-deny/$VERSION/bin/cargo-deny
  [[ -x $deny ]] || cargo install --debug --locked --root "$tools_cache/cargo-deny/$VERSION" "cargo-deny@$VERSION" ||
    skip "cargo-deny could not be installed"
fi

for manifest in Cargo.toml crates/js/engine/Cargo.toml crates/pictures/component/Cargo.toml; do
  "$deny" --locked --manifest-path "$manifest" check --config deny.toml licenses sources
done

use_command python3 "to generate notices" python3
notices=$(python3 scripts/release/make_notices.py)
for bundled in rocksdb/LICENSE.leveldb quickjs/LICENSE vendor/COPYING; do
  grep -qF "($bundled)" <<<"$notices" || { echo "the notices lack $bundled" >&2; exit 1; }
done
