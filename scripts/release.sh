#!/usr/bin/env bash
# Makes a tarball, a Debian package and a wheel from a binary, with their checksums. Run by `./x release`.
#
#   scripts/release.sh [--binary FILE] [--out DIR] [--fast]     default: builds a static binary; into target/dist
#   scripts/release.sh --check [--out DIR]                      installs and runs what is in DIR (tests/checks)
#
# --fast builds without a profile, trusts the committed components, and compresses less. With both --binary and
# --check, the packages are made and then checked. The notices describe this checkout, so FILE must be a build of it.
set -euo pipefail
umask 022

root=$(cd "$(dirname "$0")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
readonly root target parts=$root/scripts/release
readonly USAGE="usage: ./x release [--binary FILE] [--out DIR] [--fast] [--check]"

# shellcheck source=scripts/lib/packages.sh
source "$root/scripts/lib/packages.sh"

say() { printf 'release: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
usage() { say "$USAGE"; exit 2; }

binary='' out=$target/dist level=9 compressor=xz fast='' check=false
while (($#)); do
  case $1 in
    --binary) [[ -n ${2:-} ]] || usage; binary=$2; shift ;;
    --out) [[ -n ${2:-} ]] || usage; out=$2; shift ;;
    --fast) level=1 compressor=gzip fast=true ;;
    --check) check=true ;;
    -h | --help) echo "$USAGE"; exit ;;
    *) usage ;;
  esac
  shift
done

# Writes the scripts for bash, zsh and fish, if the binary has them.
make_completions() {
  local shell
  mkdir "$work/completions"
  if ! "$work/onrush" help completion >/dev/null 2>&1; then
    say "warning: this onrush has no command 'completion', so the packages have no completions"
    return
  fi
  for shell in bash zsh fish; do "$work/onrush" completion "$shell" >"$work/completions/onrush.$shell"; done
}

# install_completions PREFIX ZSH_DIRECTORY: Debian's zsh reads another directory than that of upstream.
install_completions() {
  [[ -f $work/completions/onrush.bash ]] || return 0
  install -D -m 0644 "$work/completions/onrush.bash" "$1/share/bash-completion/completions/onrush"
  install -D -m 0644 "$work/completions/onrush.zsh" "$1/share/zsh/$2/_onrush"
  install -D -m 0644 "$work/completions/onrush.fish" "$1/share/fish/vendor_completions.d/onrush.fish"
}

# The tarball has the layout of /usr/local.
make_tarball() {
  local name
  name=onrush-$version-$(uname -m)-linux
  local tree=$work/$name
  install -D "$work/onrush" "$tree/bin/onrush"
  install -D -m 0644 -t "$tree/share/doc/onrush" "$root/LICENSE" "$notices" "$root/deploy/onrush.service" \
    "$root/deploy/onrush.toml"
  install_completions "$tree" site-functions
  tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$name" |
    gzip -n "-$level" >"$work/dist/$name.tar.gz"
}

# The packages, with versions, that have the symbols which the binary needs.
library_dependencies() {
  [[ $(readelf --dynamic "$work/onrush") == *NEEDED* ]] || return 0
  mkdir "$work/debian"
  # dpkg-shlibdeps works only in a source package.
  touch "$work/debian/control"
  (cd "$work" && dpkg-shlibdeps -O onrush 2>"$work/log") | sed -n 's/^shlibs:Depends=//p' | grep . ||
    die "dpkg-shlibdeps failed: $(<"$work/log")"
}

make_deb() {
  local tree=$work/deb architecture libraries size
  # With a tilde, 1.0.0-rc.1 is older than 1.0.0.
  local deb_version=${version/-/\~}
  architecture=$(dpkg --print-architecture)
  libraries=$(library_dependencies)
  install -D "$work/onrush" "$tree/usr/bin/onrush"
  install -D -m 0640 "$root/deploy/onrush.toml" "$tree/etc/onrush.toml"
  install -D -m 0644 "$root/LICENSE" "$tree/usr/share/doc/onrush/copyright"
  install -m 0644 -t "$tree/usr/share/doc/onrush" "$notices"
  install_completions "$tree/usr" vendor-completions
  # The unit's first paragraph describes an installation by hand.
  mkdir -p "$tree/lib/systemd/system"
  sed -e '1,/^$/d' -e 's|/usr/local/bin/onrush|/usr/bin/onrush|' "$root/deploy/onrush.service" \
    >"$tree/lib/systemd/system/onrush.service"
  size=$(du -sk --apparent-size "$tree" | cut -f 1)

  install -D -t "$tree/DEBIAN" "$parts"/{postinst,prerm,postrm}
  echo /etc/onrush.toml >"$tree/DEBIAN/conffiles"
  (cd "$tree" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum) >"$tree/DEBIAN/md5sums"
  cat >"$tree/DEBIAN/control" <<TEXT
Package: onrush
Version: $deb_version
Architecture: $architecture
Maintainer: ${ONRUSH_MAINTAINER:-Onrush project}
Installed-Size: $size
Depends: ${libraries:+$libraries, }passwd
Recommends: bubblewrap, ca-certificates
Section: net
Priority: optional
Description: function platform for bursts
 One binary turns any number of machines into a function cluster. A function
 is a WebAssembly component or any program that serves HTTP.
TEXT
  # xz above its default level needs much more memory, also to unpack.
  dpkg-deb --root-owner-group "-Z$compressor" "-z$((level < 6 ? level : 6))" --build "$tree" \
    "$work/dist/onrush_${deb_version}_$architecture.deb" >/dev/null
}

# The gate compares only a digest that the committer has written. This shows that each component came from its source.
compare_components() {
  local rebuilt=$target/rebuilt-components file name
  say "rebuilding the JavaScript engine and the picture component"
  for file in crates/js/prebuilt/engine.wasm crates/pictures/prebuilt/component.wasm; do
    name=$(basename "$file" .wasm)
    "$root/x" guests --out "$rebuilt" "$name"
    cmp -s "$rebuilt/$name.wasm" "$root/$file" ||
      die "$file differs from $rebuilt/$name.wasm, which was built from its source. Other
versions of the compilers cause that too. To release your own build, run './x guests $name' and commit the result"
  done
}

make_packages() {
  [[ -n $binary || -n $fast ]] || compare_components
  [[ -n $binary ]] || binary=$("$parts/build-binary.sh" ${fast:+--fast})
  [[ -f $binary && -x $binary ]] || die "$binary is not an executable: without --binary, one is built"
  need_packages "to make packages" binutils dpkg-dev python3
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  mkdir "$work/dist"
  # With fixed times, the same binary gives the same packages.
  SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
  export SOURCE_DATE_EPOCH

  strip -o "$work/onrush" "$binary" || die "$binary is not a binary for this machine"
  version=$("$work/onrush" --version | sed -n -E '1s/^onrush ([0-9][^ ]*).*/\1/p')
  [[ -n $version ]] || die "$binary is not onrush: expected 'onrush VERSION' from --version"
  make_completions
  notices=$work/THIRD-PARTY-NOTICES
  python3 "$parts/make_notices.py" >"$notices"
  # The wheel is first, because it refuses binaries that need unusual libraries.
  python3 "$parts/make_wheel.py" "$work/onrush" "$version" "$work/dist" "$level" "$root/LICENSE" "$notices"
  make_tarball
  make_deb
  (cd "$work/dist" && sha256sum onrush* >SHA256SUMS)
  mkdir -p "$out"
  mv "$work"/dist/* "$out"
  say "made in $out:"
  (cd "$out" && awk '{ print $2 }' SHA256SUMS | xargs du -h --apparent-size)
}

if [[ $check == false || -n $binary ]]; then make_packages; fi
if [[ $check == true ]]; then "$root/tests/checks/release.sh" "$out"; fi
