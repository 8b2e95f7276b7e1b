#!/usr/bin/env bash
# All checks of CI; run by `./x test` after it has installed the tools. A failed step does not stop the later ones.
# The last line is: N passed, N failed, N skipped. Each test counts, and each step that has none counts as one.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
cd "$root"
target=${ONRUSH_X_TARGET:-${CARGO_TARGET_DIR:-$root/target}}
cache=${ONRUSH_X_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onrush}
readonly root target cache

# shellcheck source=scripts/lib/packages.sh
source "$root/scripts/lib/packages.sh"

passed=0 failed=0 skipped=0
failures=()
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# count PATTERN: sums the numbers before a word, over the summary lines of cargo test and nextest.
count() {
  sed -E 's/\x1b\[[0-9;]*m//g' "$log" | grep -aE '^test result:|^ +Summary \[' |
    grep -oE "[0-9]+ (tests? )?($1)" | awk '{ sum += $1 } END { print sum + 0 }' || true
}

# step NAME COMMAND...: runs a command, shows its output and adds its results to the totals.
step() {
  local name=$1 started=$SECONDS verdict=passed status=0
  shift
  printf '\n==> %s\n' "$name"
  # Not `... || status=$?`: that would switch errexit off inside the step.
  set +e
  (set -e; "$@") </dev/null 2>&1 | tee "$log"
  status=${PIPESTATUS[0]}
  set -e
  local good bad ignored
  good=$(count passed) bad=$(count 'failed|timed out|exec failed') ignored=$(count 'skipped|ignored')
  if ((status != 0)); then
    verdict=FAILED
    failures+=("$name")
    # A step may also fail before it runs any test.
    ((bad > 0)) || bad=1
  elif grep -q '^skipped: ' "$log"; then
    verdict=skipped
    ignored=$((ignored + 1))
  elif ((good + bad + ignored == 0)) && [[ $name != *tests* ]]; then
    good=1
  fi
  passed=$((passed + good)) failed=$((failed + bad)) skipped=$((skipped + ignored))
  printf '==> %s: %s in %d s\n' "$name" "$verdict" "$((SECONDS - started))"
}

format() {
  local manifest
  cargo fmt --all --check
  for manifest in examples/*/Cargo.toml tests/guests/*/Cargo.toml tests/programs/*/Cargo.toml; do
    [[ -f $manifest ]] || continue
    cargo fmt --manifest-path "$manifest" --check
  done
}

# A cache key for built guests: their sources, build scripts and compilers.
guests_key() {
  {
    find examples tests/guests -type f -not -path '*/target/*' -not -path 'examples/prebuilt/*' \
      \( -name '*.rs' -o -name '*.toml' -o -name '*.lock' -o -name '*.sh' -o -name '*.wit' -o -name '*.wat' -o -name '*.c' -o -name '*.h' \
      -o -path '*/page/*' -o -name '*.ttf' \) \
      -print0 2>/dev/null | sort -z | xargs -0 sha256sum
    rustc --version
    /usr/bin/rustc --version 2>/dev/null || true
  } | sha256sum | cut -c 1-16
}

# Tests use guests that are built from the present sources, not those in examples/prebuilt.
build_guests() {
  local dir=$1 part="$1.part"
  if [[ -d $dir ]]; then echo "cached: $dir"; return; fi
  if [[ ! -d $(rustc --print sysroot)/lib/rustlib/wasm32-wasip2/lib ]]; then
    need_packages "to compile guests" rustc-web cargo-web rust-web-src wasi-libc lld
  fi
  need_packages "to compile guests with C" clang lld wasi-libc
  rm -rf "$part"
  mkdir -p "$part"
  examples/build.sh --out "$part"
  mv "$part" "$dir"
  # Keep the five newest.
  find "$(dirname "$dir")" -mindepth 1 -maxdepth 1 -type d -printf '%T@ %p\n' | sort -rn | tail -n +6 | cut -d' ' -f2- |
    xargs -r rm -rf
}

# Test programs that use AWS's own Lambda runtime and SDK for Rust. Tests look for them in this directory.
build_programs() {
  local program
  for program in lambda client; do
    cargo build --locked --manifest-path "tests/programs/$program/Cargo.toml" --target-dir "$target/tmp/programs"
  done
}

# On the host, without optimisation. The example is a workspace of its own, so `--workspace` misses it.
test_image_service() {
  cargo test --locked --lib --manifest-path examples/image-service/Cargo.toml --target-dir "$target/tmp/image-service"
}

# A virtual environment with AWS's Python runtime and SDK, and compilers for Python functions.
make_python() {
  local dir=$1
  if [[ -f $dir/complete ]]; then echo "cached: $dir"; return; fi
  if ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
    echo "skipped: tests of Python functions need python3 with venv (Debian: python3-venv)"
    return
  fi
  # Not built elsewhere and moved: installed scripts contain the path.
  rm -rf "$dir"
  if python3 -m venv "$dir" && "$dir/bin/python" -m pip install --quiet -r tests/programs/python.txt; then
    touch "$dir/complete"
  else
    rm -rf "$dir"
    echo "skipped: tests of Python functions need packages that could not be installed"
  fi
}

run_tests() {
  need_packages "to give nodes wrong clocks" libfaketime
  if cargo nextest --version >/dev/null 2>&1; then
    cargo nextest run --workspace --locked --no-fail-fast
  else
    cargo test --workspace --locked --no-fail-fast --lib --bins --tests
  fi
}

document() { RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked; }

guests_dir=$cache/guests-built/$(guests_key)

step "format" format
step "lints" cargo clippy --workspace --all-targets --locked -- -D warnings
step "guests from source" build_guests "$guests_dir"
if [[ -d $guests_dir ]]; then export ONRUSH_GUESTS_DIR=$guests_dir; fi
python_dir=$cache/python/$({ cat tests/programs/python.txt; python3 --version 2>&1 || true; } | sha256sum | cut -c 1-16)
step "programs on lambda_runtime and aws-sdk-lambda" build_programs
step "Python with awslambdaric, boto3 and compilers" make_python "$python_dir"
if [[ -f $python_dir/complete ]]; then export ONRUSH_PYTHON=$python_dir/bin/python; fi
# Tests start programs of other packages, which have to be built first, with the same features.
step "build" cargo build --workspace --all-targets --locked
step "tests" run_tests
step "doc tests" cargo test --workspace --doc --locked --no-fail-fast
step "unit tests of the image service" test_image_service
step "documentation" document
step "systemd unit" tests/checks/unit.sh
step "monitoring files" tests/checks/monitoring.sh "$target/debug/onrush"
step "OpenAPI document" tests/checks/openapi.sh "$target/debug/onrush"
step "dashboard" tests/checks/dashboard.sh "$target/debug/onrush"
step "page of the image service" tests/checks/image-service.sh "$target/debug/onrush"
step "Python client" tests/checks/python-client.sh "$target/debug/onrush"
step "demo" scripts/demo.sh --once --binary "$target/debug/onrush"
step "compose check" tests/checks/compose.sh "$target/debug/onrush"

printf '\ntotal: %d min %d s\n' "$((SECONDS / 60))" "$((SECONDS % 60))"
if ((${#failures[@]})); then printf 'failed: %s\n' "${failures[@]}"; fi
printf '%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
((failed == 0))
