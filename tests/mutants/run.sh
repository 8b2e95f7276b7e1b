#!/usr/bin/env bash
# Mutation tests: applies known bugs to a copy of the tree, one at a time, and requires that a given test catches
# each. The header of each NAME.patch describes the bug, and has the test as arguments for cargo test (`test:`) and a
# part of its failure message (`says:`).
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
target=${ONRUSH_X_TARGET:-${CARGO_TARGET_DIR:-$root/target}}
work=$target/mutants
tree=$work/tree
# A test that hangs does not count as a catch, since its message is missing.
test_timeout=300
readonly root target work tree test_timeout

say() { printf 'mutants: %s\n' "$*" >&2; }
die() { say "$*"; exit 2; }
patch_of() { printf '%s/tests/mutants/%s.patch' "$root" "$1"; }
header_of() { sed -n "s/^$2: //p" "$(patch_of "$1")"; }

all_mutants() { for file in "$root"/tests/mutants/*.patch; do basename "$file" .patch; done; }

list() { for name in $(all_mutants); do printf '%-24s %s\n' "$name" "$(head -n 1 "$(patch_of "$name")")"; done; }

# Copies the working tree, with uncommitted changes.
copy_tree() {
  rm -rf "$tree"
  mkdir -p "$tree"
  (cd "$root" && git ls-files -z --cached --others --exclude-standard | tar --null -T - -c --ignore-failed-read 2>/dev/null) |
    tar -x -C "$tree"
  [[ -d $work/build ]] || return 0
  # An earlier run compiled mutated versions of these files. Without a new date, cargo would take them for up to date.
  (cd "$tree" && sed -n 's,^+++ b/,,p' "$root"/tests/mutants/*.patch | sort -u | xargs -r touch -c)
}

# Starts from a copy of the existing build, so that the dependencies are not compiled again. Our own crates, which are
# most of its size, are left out, and cargo removes what remains of them.
reuse_build() {
  if [[ -d $work/build || ! -d $target/debug ]]; then return; fi
  rm -rf "$work/build.part"
  mkdir -p "$work/build.part"
  # Cargo cleans only a directory with this tag, and writes it only into one that it has created itself.
  echo 'Signature: 8a477f597d28d172789f06886806bc55' >"$work/build.part/CACHEDIR.TAG"
  tar -c -C "$target" --format=posix --exclude=debug/incremental --exclude='debug/build/onrush*' debug |
    tar -x -C "$work/build.part"
  (cd "$root" && cargo clean --quiet --workspace --target-dir "$work/build.part")
  mv "$work/build.part" "$work/build"
}

# apply_patch NAME [-R]: applies or reverts a mutant. The ceiling keeps git from using a repository around the copy.
apply_patch() {
  local name=$1
  shift
  (cd "$tree" && GIT_CEILING_DIRECTORIES=$work git apply "$@" "$(patch_of "$name")")
}

# run_test NAME [--no-run]: runs a mutant's test, or only compiles it. The output is in $work/log. With
# onrush-features, the dependencies have the features of the copied build.
run_test() {
  local words status=0 limit=(timeout "$test_timeout")
  [[ $* == *--no-run ]] && limit=()
  read -ra words <<<"$(header_of "$1" test)"
  shift
  local test=${words[-1]}
  unset 'words[-1]'
  (cd "$tree" && CARGO_TARGET_DIR=$work/build "${limit[@]}" \
    cargo test --locked -p onrush-features "${words[@]}" "$@" -- --exact "$test") >"$work/log" 2>&1 </dev/null || status=$?
  return "$status"
}

# Without the mutant, the test has to pass.
check_baseline() {
  local name
  for name in "$@"; do
    say "${name}: running its test without the bug"
    if ! run_test "$name" --no-run || ! run_test "$name" || ! grep -q '1 passed' "$work/log"; then
      tail -n 40 "$work/log" >&2
      die "$name: its test fails without the bug, or does not exist: $(header_of "$name" test)"
    fi
  done
}

# Prints why a mutant was not caught; nothing if it was.
why_not_caught() {
  local name=$1 test
  test=$(header_of "$name" test)
  if ! run_test "$name" --no-run; then echo "it does not compile: update the patch"; return; fi
  if run_test "$name"; then echo "its test passes: ${test##* }"; return; fi
  grep -qF "test ${test##* } ... FAILED" "$work/log" || { echo "its test did not fail, but something else did"; return; }
  grep -qF -- "$(header_of "$name" says)" "$work/log" || echo "its test fails without the message \"$(header_of "$name" says)\""
}

try() {
  local name=$1 number=$2 started=$SECONDS why
  apply_patch "$name" || die "$name: the patch does not apply: update it"
  why=$(why_not_caught "$name")
  apply_patch "$name" -R
  # So that cargo compiles the original again.
  (cd "$tree" && sed -n 's,^+++ b/,,p' "$(patch_of "$name")" | xargs touch)
  if [[ -z $why ]]; then
    say "$number $name: caught in $((SECONDS - started)) s"
    return
  fi
  tail -n 40 "$work/log" >&2
  say "$number $name: NOT CAUGHT: $why"
  return 1
}

# Sorts mutants by the dependencies of their crates, most first: a changed crate then causes the fewest rebuilds.
sort_by_dependencies() {
  local name package
  for name in "$@"; do
    package=$(header_of "$name" test | sed -E 's/.*-p ([a-z-]+).*/\1/')
    printf '%03d %s\n' "$(cd "$root" && cargo tree --locked -p "$package" -e normal --prefix none | grep -c '^onrush')" "$name"
  done | sort -rn | cut -d' ' -f2
}

main() {
  local name number=0 escaped=()
  if [[ ${1:-} == list ]]; then list; return; fi
  (($#)) || set -- $(all_mutants)
  for name in "$@"; do [[ -f $(patch_of "$name") ]] || die "unknown mutant $name: ./x mutants list shows all of them"; done
  mkdir -p "$work"
  copy_tree
  reuse_build
  # shellcheck disable=SC2046 # names have no spaces
  set -- $(sort_by_dependencies "$@")
  check_baseline "$@"
  for name in "$@"; do
    number=$((number + 1))
    try "$name" "$number/$#" || escaped+=("$name")
  done
  say "$(($# - ${#escaped[@]})) of $# caught in $((SECONDS / 60)) min $((SECONDS % 60)) s"
  ((${#escaped[@]} == 0))
}

main "$@"
