#!/usr/bin/env bash
# Builds the guests from source into wasm components.
#
#   examples/build.sh [--out DIR] [NAME...]     all guests, or the named ones, into the folder "prebuilt" beside them,
#                                               or into DIR
#   examples/build.sh --check [NAME...]         fails if a guest in "prebuilt" was not built from its present source
#
# Guests in Rust, two ways, the first that works:
#   1. a Rust whose wasm32-wasip2 target is installed (`rustup target add wasm32-wasip2`);
#   2. Debian's own Rust, which compiles the standard library from its source:
#      apt-get install -y --no-install-recommends rustc-web cargo-web rust-web-src wasi-libc lld
# Guests in C take clang and lld. The JavaScript engine (crates/js/engine) takes clang-19, llvm-19, lld-19 and patch.
# The picture component (crates/pictures/component) and the image service also take wasi-libc and libsimde-dev.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(dirname "$here")
out=
check=
names=()

say() { printf 'guests: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

while (($#)); do
  case $1 in
    --out) [[ $# -ge 2 ]] || die "--out needs a folder"; mkdir -p "$2"; out=$(cd "$2" && pwd); shift 2 ;;
    --check) check=1; shift ;;
    -h | --help) sed -n '2,13s/^# \{0,1\}//p' "$0"; exit 0 ;;
    -*) die "unknown option $1; see --help" ;;
    *) names+=("$1"); shift ;;
  esac
done

# Where a guest's source is: an example, one of the guests that only tests use, or a built-in component.
folder_of() {
  local dir
  for dir in "$here/$1" "$root/tests/guests/$1" "$root"/crates/{js,pictures}/"$1"; do
    [[ -f $dir/Cargo.toml || -f $dir/build.sh ]] && { echo "$dir"; return; }
  done
  die "no guest is called '$1'; there are: $(all_names | tr '\n' ' ')"
}

all_names() {
  local manifest
  for manifest in "$here"/*/Cargo.toml "$root"/tests/guests/*/{Cargo.toml,build.sh} \
    "$root"/crates/{js,pictures}/*/Cargo.toml; do
    if [[ -f $manifest ]]; then basename "$(dirname "$manifest")"; fi
  done
}

# digest_of NAME: one digest of a guest's source and of its component in "prebuilt". NAME.digest starts with it.
digest_of() (
  cd "$(folder_of "$1")"
  folders=(.)
  [[ $1 != image-service ]] || folders+=(../../crates/pictures/component/files)
  {
    find "${folders[@]}" -name target -prune -o -type f \( -name '*.rs' -o -name 'Cargo.*' -o -name config.toml -o -name build.sh \
      -o -name '*.wit' -o -name '*.c' -o -name '*.h' -o -name '*.ttf' -o -path './page/*' -o -path './quickjs/*' \
      -o -name '*.bin' -o -name '*.icc' -o -name clang.sh \) -print | LC_ALL=C sort
    echo "../prebuilt/$1.wasm"
    # Guests in C use the world of the Python template.
    [[ -f Cargo.toml ]] || echo ../../../examples/templates/python/wit/function.wit
  } | xargs -d '\n' sha256sum | sha256sum | cut -d' ' -f1
)

digest_file_of() { echo "$(dirname "$(folder_of "$1")")/prebuilt/$1.digest"; }

# linker_versions PATH: the versions of the linker for components and of the LLD that it runs, the first one in PATH.
linker_versions() {
  local dir dirs
  env PATH="$1" wasm-component-ld --version
  IFS=: read -ra dirs <<<"$1"
  for dir in "${dirs[@]}"; do
    if [[ -f $dir/wasm-ld ]]; then "$dir/wasm-ld" --version; return; fi
    if [[ -f $dir/rust-lld ]]; then "$dir/rust-lld" -flavor wasm --version; return; fi
  done
}

# compilers_of NAME: the versions of the compilers and linkers that build a guest with the present PATH, one a line.
compilers_of() (
  cd "$(folder_of "$1")"
  if [[ -f Cargo.toml ]]; then
    rustc=${RUSTC:-rustc}
    "$rustc" --version
    clang=$(sed -n 's/^CC_.* value = "\([^"]*\)".*/\1/p' .cargo/config.toml 2>/dev/null) || true
    # Rust looks for a linker among its own tools first.
    linkers=$(dirname "$("$rustc" --print target-libdir)")/bin:$PATH
  else
    clang=clang linkers=$PATH
  fi
  [[ -z $clang ]] || "$clang" --version | sed -n 1p
  linker_versions "$linkers"
)

# report_built NAME FOLDER
report_built() {
  [[ -n $out ]] || { digest_of "$1"; compilers_of "$1"; } >"$(digest_file_of "$1")"
  say "$2/$1.wasm: $(stat -c %s "$2/$1.wasm") bytes"
}

((${#names[@]})) || mapfile -t names < <(all_names)

if [[ -n $check ]]; then
  outdated=()
  for name in "${names[@]}"; do
    folder_of "$name" >/dev/null
    digest_of "$name" | cmp -s - <(head -1 "$(digest_file_of "$name")") || outdated+=("$name")
  done
  ((${#outdated[@]} == 0)) || die "changed since they were built: run './x guests ${outdated[*]}' and commit the result"
  say "${#names[@]} components match their sources"
  exit
fi

target=${ONRUSH_GUEST_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush/guests}
mkdir -p "$target"

# Paths of this machine must not end up in the components, so that two machines build the same bytes.
remap="--remap-path-prefix=$root=/onrush --remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo"
unset RUSTC RUSTC_BOOTSTRAP RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET RUSTUP_TOOLCHAIN
cargo=(cargo) extra=()

linker() {
  command -v wasm-component-ld >/dev/null && return
  local tools=$target/tools
  if [[ ! -x $tools/bin/wasm-component-ld ]]; then
    say "installing the linker wasm-component-ld into $tools (about 3 minutes)"
    CARGO_TARGET_DIR=$target/tools-build cargo install --quiet --locked --root "$tools" wasm-component-ld@0.5.31 ||
      die "the linker could not be installed; 'cargo install wasm-component-ld' shows why"
  fi
  export PATH=$tools/bin:$PATH
}

if command -v rustc >/dev/null && [[ -d $(rustc --print sysroot)/lib/rustlib/wasm32-wasip2/lib ]]; then
  say "using $(rustc --version) and its wasm32-wasip2 target"
elif [[ -x /usr/bin/cargo && -d /usr/lib/wasm32-wasi ]] && [[ -d $(/usr/bin/rustc --print sysroot)/lib/rustlib/src/rust/library ]]; then
  say "using $(/usr/bin/rustc --version) of Debian; the standard library is compiled too"
  linker
  cargo=(/usr/bin/cargo) extra=('-Zbuild-std=std,panic_abort')
  remap+=" -L native=/usr/lib/wasm32-wasi"
  export RUSTC=/usr/bin/rustc RUSTC_BOOTSTRAP=1
else
  die "no Rust here can compile to wasm. Either 'rustup target add wasm32-wasip2',
or on Debian: apt-get install -y --no-install-recommends rustc-web cargo-web rust-web-src wasi-libc lld"
fi

for name in "${names[@]}"; do
  dir=$(folder_of "$name")
  to=${out:-$(dirname "$dir")/prebuilt}
  mkdir -p "$to"
  say "building $name"
  if [[ -f $dir/build.sh ]]; then
    linker
    (cd "$dir" && ./build.sh "$to/$name.wasm")
    report_built "$name" "$to"
    continue
  fi
  flags=$remap
  # Pictures gain a lot from SIMD, which every engine has; the others would not use it.
  [[ $name == image || $name == image-service || $name == component ]] && flags+=" -C target-feature=+simd128"
  # Its own .cargo/config.toml may choose a leaner target.
  triple=$(sed -n 's/^target = "\(.*\)"/\1/p' "$dir/.cargo/config.toml" 2>/dev/null | head -1) || triple=
  triple=${triple:-wasm32-wasip2}
  path=$PATH c_flags=${CFLAGS:-}
  if [[ $name == engine ]]; then
    # It needs a newer linker than Debian's default.
    path=/usr/lib/llvm-19/bin:$PATH
    # Cargo does not watch the patches of QuickJS, but it watches the flags.
    c_flags=-DPATCHES=$(cat "$dir"/quickjs/* | cksum | cut -d' ' -f1)
  elif [[ $name == component || $name == image-service ]]; then
    path=/usr/lib/llvm-19/bin:$PATH
    c_flags=-DHEADERS=$(cat "$root"/crates/pictures/component/files/libwebp/* | cksum | cut -d' ' -f1)
  fi
  (cd "$dir" && PATH=$path CFLAGS=$c_flags RUSTFLAGS=$flags CARGO_TARGET_DIR=$target \
    "${cargo[@]}" build --quiet --locked --release --target "$triple" ${extra[@]+"${extra[@]}"})
  package=$(sed -n 's/^name = "\(.*\)"/\1/p' "$dir/Cargo.toml" | head -1)
  built=$target/$triple/release/${package//-/_}.wasm
  install -m 644 "$built" "$to/$name.wasm"
  PATH=$path report_built "$name" "$to"
done
