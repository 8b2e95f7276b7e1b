#!/usr/bin/env bash
# Builds the static binary of a release, and prints its path. Run by scripts/release.sh.
#
#   scripts/release/build-binary.sh [--fast]
#
# An instrumented build runs the workloads of the benchmarks, and a second build is optimised for what it recorded.
# --fast builds once, without training.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
host=$(rustc --print host-tuple)
# Cargo would put the build scripts of the profile "dist" among the packages in target/dist.
readonly root target host builds=$target/static profiles=$target/profiles
readonly binary=$builds/$host/dist/onrush

# shellcheck source=scripts/lib/packages.sh
source scripts/lib/packages.sh

say() { printf 'release: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# build [FLAG]: FLAG is for every crate. All libraries are linked in, so the binary runs with any C library.
build() {
  local libraries=$target/static-libraries
  mkdir -p "$libraries"
  # RocksDB's bindings ask for the shared libstdc++. The linker takes what it finds in the first directory.
  ln -sf "$(g++ -print-file-name=libstdc++.a)" "$libraries"
  # With --target, macros and build scripts do not get FLAG. Packages are stripped, so debug information is left out.
  cargo rustc --profile dist --locked -p onrush --bin onrush --target "$host" --target-dir "$builds" \
    --config profile.dist.debug=false --config "build.rustflags=[${1:+"'$1'"}]" \
    -- -C target-feature=+crt-static -L "$libraries"
}

# Prints the path of llvm-profdata. Only that of the compiler's own version of LLVM can read its profiles.
find_profdata() {
  local version found
  version=$(rustc -vV | sed -n -E 's/^LLVM version: ([0-9]+).*/\1/p')
  for found in "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" "$(command -v llvm-profdata || true)"; do
    if [[ -x $found && $("$found" merge --version) == *"version $version."* ]]; then echo "$found"; return; fi
  done
  found=/usr/lib/llvm-$version/bin/llvm-profdata
  (need_packages "to merge profiles" "llvm-$version") || true
  [[ -x $found ]] || die "llvm-profdata $version was not found: run 'rustup component add llvm-tools', or use --fast"
  echo "$found"
}

build_with_profile() {
  local profdata profile
  (($(nproc) >= 2)) || die "training needs two cores: use --fast"
  profdata=$(find_profdata)
  need_packages "to run the benchmarks that train the binary" wrk util-linux nginx-light
  say "building an instrumented binary (step 1 of 3)"
  build -Cprofile-generate
  cargo build --release --locked -p onrush-bench

  say "training it for about eight minutes (step 2 of 3)"
  rm -rf "$profiles"
  # Thousands of connections on both sides.
  ulimit -n "$(ulimit -Hn)" || true
  unset ONRUSH_API ONRUSH_TOKEN ONRUSH_GATEWAY ONRUSH_NAMESPACE
  # With %m, all processes add their counts to one file.
  LLVM_PROFILE_FILE=$profiles/%m.profraw "$target/release/onrush-bench" train --onrush "$binary"
  # --sparse leaves out functions that never ran. With counts of zero, they would be optimised for size.
  "$profdata" merge --sparse --output "$profiles/merged" "$profiles"/*.profraw
  # Cargo rebuilds dependencies for a new path, but not for new content.
  profile=$profiles/$(sha256sum <"$profiles/merged" | cut -c 1-16).profdata
  mv "$profiles/merged" "$profile"

  say "building the optimised binary (step 3 of 3)"
  build "-Cprofile-use=$profile"
}

if [[ ${1:-} == --fast ]]; then
  say "building a static binary"
  build
else
  build_with_profile
fi
echo "$binary"
