#!/usr/bin/env bash
# All checks of CI; run by `./x test` after it has installed the tools. A failed step does not stop the later ones.
# The last line is: N passed, N failed, N skipped. Each test counts, and each step that has none counts as one.
# Above it are the times of the steps and of the slowest tests.
# With the argument `long`, as from `./x chaos long`, it runs only the tests that CI leaves out.
#
# Skips are listed before that line. With CI=true, a skip for a missing tool is a failure; a skip for something that no
# package provides is not. Checks report skips with scripts/lib/skip.sh, tests with tests/src/skip.rs.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
cd "$root"
target=${ONRUSH_X_TARGET:-${CARGO_TARGET_DIR:-$root/target}}
readonly root target

# shellcheck source=scripts/lib/build.sh
source "$root/scripts/lib/build.sh"
# shellcheck source=scripts/lib/steps.sh
source "$root/scripts/lib/steps.sh"
# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

# What tests start: sandboxes, wrong clocks, network namespaces, servers, and the interpreters of programs.
readonly TEST_PACKAGES=(
  bubblewrap busybox-static docker-registry libfaketime iproute2 nats-server nginx-light curl nodejs pebble perl
  git gunicorn openssl pgbouncer postgresql python3 python3-django python3-flask python3-pil python3-pip
  php-cli python3-venv sql-migrate xz-utils
)
# Commands that may also come from elsewhere than Debian, and the packages to install if they are missing.
declare -rA COMMAND_PACKAGES=(
  [chromium]="chromium fonts-dejavu-core" [npm]=npm [promtool]=prometheus [shellcheck]=shellcheck
  [systemd-analyze]=systemd
)

# They compile other languages' toolchains and codecs, or repeat a test of the gate for another language, tool or seed.
readonly LONG_TESTS='package(=onrush) & (
  test(/^templates::(a_function_in_(c|python)|the_tests_of_the_wstd_template_pass)$/)
  | test(/^applications::links_and_votes_in_(node_js|rust)_/)
  | test(/^projects::dependencies::a_project_of_(pipenv|poetry)_/)
  | test(=image_service::the_service_agrees_with_pillow_and_reports_a_full_quota)
  | test(=invoke::a_gibibyte_is_streamed_without_buffering_it)
) | package(=onrush-dst) & test(/^a_cluster_keeps_its_guarantees_/)'

idle_group=
trap 'end_steps; [[ -z $idle_group ]] || kill -- "-$idle_group" 2>/dev/null || true' EXIT

format() {
  local manifest
  cargo fmt --all --check
  for manifest in crates/js/engine/Cargo.toml examples/*/Cargo.toml tests/{guests,programs}/*/Cargo.toml; do
    [[ -f $manifest ]] || continue
    cargo fmt --manifest-path "$manifest" --check
  done
}

# Test programs that use AWS's own Lambda runtime and SDK for Rust. Tests look for them in this directory.
build_programs() {
  cargo build --locked --workspace --manifest-path tests/programs/Cargo.toml --target-dir "$target/tmp/programs"
}

# On the host, without optimisation. The example is a workspace of its own, so `--workspace` misses it, and
# the code that it shares with the picture component.
test_image_service() {
  cargo test --locked --lib --manifest-path examples/image-service/Cargo.toml -p image-service \
    -p onrush-picture-files --target-dir "$target/tmp/image-service" "$@"
}

# In a subshell, because it exits if it cannot install.
install_test_tools() {
  (need_packages "to run the tests" "${TEST_PACKAGES[@]}") || skip "not all of these are installed: ${TEST_PACKAGES[*]}"
}

# First of all, so that sudo asks for a password once, and not an hour later. Steps repeat what fails here, and report
# it.
install_all_packages() {
  local command more packages=("${TEST_PACKAGES[@]}")
  for command in "${!COMMAND_PACKAGES[@]}"; do
    command -v "$command" >/dev/null && continue
    read -ra more <<<"${COMMAND_PACKAGES[$command]}"
    packages+=("${more[@]}")
  done
  (need_packages "to run the tests" "${packages[@]}") || true
}

# run_tests FILTER: without nextest, all tests run.
run_tests() {
  if cargo nextest --version >/dev/null 2>&1; then
    # Most tests wait for most of their time. .config/nextest.toml limits those that compute.
    cargo nextest run --workspace --locked --no-fail-fast --filterset "$1" \
      --test-threads "${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}"
  else
    cargo test --workspace --locked --no-fail-fast --lib --bins --tests
  fi
}

# Downloads that later steps need, while the build uses the cores. Those steps repeat what fails here, and report it.
fetch_tools() {
  (use_venv python tests/programs/python.txt) || true
  (use_venv python-tools tests/programs/python-tools.txt) || true
  (use_venv deno tests/programs/deno.txt) || true
}

# Fills Cargo's cache for the last steps with only the processor time that tests and checks leave. Those steps repeat
# what fails here, and report it.
prepare_when_idle() {
  chrt --idle --pid 0 "$BASHPID" || return 0
  test_image_service --no-run || true
  lint_rust || true
  document || true
}

install_all_packages
step "format" format
fetch_tools </dev/null >/dev/null 2>&1 &
# Tests start programs of other packages, which have to be built first, with the same features.
step "build" cargo build --workspace --all-targets --locked
wait
start_step "lints of Python" scripts/lint.sh python
start_step "lints of JavaScript and TypeScript" scripts/lint.sh javascript
start_step "lints of shell scripts" scripts/lint.sh shell
start_step "licenses" tests/checks/licenses.sh
start_step "guests match their sources" examples/build.sh --check
wait_for_steps
step "programs on lambda_runtime and aws-sdk-lambda" build_programs
step "Debian packages" install_test_tools
step "Python with awslambdaric, boto3 and compilers" use_venv python tests/programs/python.txt
python_dir=$(venv_path python tests/programs/python.txt)
if [[ -f $python_dir/complete ]]; then export ONRUSH_PYTHON=$python_dir/bin/python; fi
step "uv, Poetry and Pipenv" use_venv python-tools tests/programs/python-tools.txt
tools_dir=$(venv_path python-tools tests/programs/python-tools.txt)
if [[ -f $tools_dir/complete ]]; then export ONRUSH_PYTHON_TOOLS=$tools_dir/bin; fi
step "Deno" use_venv deno tests/programs/deno.txt
deno_dir=$(venv_path deno tests/programs/deno.txt)
if [[ -f $deno_dir/complete ]]; then export ONRUSH_DENO=$deno_dir/bin/deno; fi

if [[ ${1:-} == long ]]; then
  step "long tests" run_tests "$LONG_TESTS"
  report_steps
  exit
fi

# In a process group of its own, so that an interrupted run can end it.
set -m
prepare_when_idle </dev/null >/dev/null 2>&1 &
idle_group=$!
set +m
step "tests" run_tests "not ($LONG_TESTS)"

# The nodes of the checks share compiled code with those of the tests (tests/src/shortcuts.rs).
export ONRUSH_CODE_CACHE
ONRUSH_CODE_CACHE=$(realpath -m "$target/tmp/compiled-code")
# The longest first, and the browsers apart.
start_step "OpenAPI document" tests/checks/openapi.sh "$target/debug/onrush"
start_step "dashboard" tests/checks/dashboard.sh "$target/debug/onrush"
start_step "example receipts" tests/checks/receipts.sh "$target/debug/onrush"
start_step "modules agree with esbuild" tests/checks/modules.sh "$target/debug/onrush"
start_step "Python client" tests/checks/python-client.sh "$target/debug/onrush"
start_step "pages of the example tickets" tests/checks/tickets.sh "$target/debug/onrush"
start_step "picture component" tests/checks/picture-component.sh "$target/debug/onrush"
start_step "released commands" python3 -B tests/clients/released_commands.py "$target/debug/onrush"
start_step "Node.js client" tests/checks/node-client.sh "$target/debug/onrush"
start_step "page of the image service" tests/checks/image-service.sh "$target/debug/onrush"
start_step "example poster" tests/checks/poster.sh "$target/debug/onrush"
start_step "systemd unit" tests/checks/unit.sh
start_step "monitoring files" tests/checks/monitoring.sh "$target/debug/onrush"
start_step "images as in Docker" tests/checks/containers.sh "$target/debug/onrush"
start_step "private node in a container" tests/checks/image.sh "$target/debug/onrush"
wait_for_steps
unset ONRUSH_CODE_CACHE

printf '\nwaiting for the lints and the documentation\n'
wait
idle_group=
# These need the cores for their bursts. Work at idle priority does not yield to containers.
step "demo" scripts/demo.sh --once --binary "$target/debug/onrush"
step "compose check" tests/checks/compose.sh "$target/debug/onrush" short --patience 3
step "lints" lint_rust
step "documentation" document
start_step "doc tests" cargo test --workspace --doc --locked --no-fail-fast
start_step "unit tests of the image service" test_image_service
wait_for_steps

report_steps
