#!/usr/bin/env bash
# Entry point for every development task: ./x help
set -euo pipefail

caller_directory=$PWD
# It would redirect `cd`, also in the other scripts.
unset CDPATH
root=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
cache=${XDG_CACHE_HOME:-~/.cache}/onrush
readonly caller_directory root target cache
readonly MIN_RUST=1.100

# shellcheck source=scripts/lib/build.sh
source "$root/scripts/lib/build.sh"
# shellcheck source=scripts/lib/packages.sh
source "$root/scripts/lib/packages.sh"
# shellcheck source=scripts/lib/rocksdb.sh
source "$root/scripts/lib/rocksdb.sh"
# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"

say() { printf 'x: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

help() {
  cat <<'TEXT'
./x VERB

  demo [--once]     start a cluster of three nodes on loopback, share a poster, run until Ctrl-C
                    (--once: stop by itself; the exit code is 0 if all checks passed)
  install [--root DIR]
                    build the optimised binary, and install it into DIR/bin (default: ~/.cargo/bin)
  test              all checks of CI: format, lints, tests, documentation, Docker Compose
  test CRATE [FILTER]
                    only the tests of this crate, with the same build (FILTER: those whose name contains it)
  bench [list | run ROW... | all | report] [--quick] [--binary FILE] [--beside FILE]
                    benchmarks against comparable systems; report writes docs/internals/benchmarks.md
                    (measures the build of `./x install`, or --binary FILE; --beside: against another build, in turns)
  bench save-to-served ONRUSH [TEMPLATE...]
                    the time from saving a file to the new reply under `onrush up --watch`, for each template
  bench bursts ONRUSH [CASE...] [--beside FILE]
                    bursts from zero, around a broken node, beside a backlog, under a rate limit; JavaScript;
                    machines; PostgreSQL; ten million keys and calls (--help)
  bench handlers ONRUSH --packages FOLDER [HANDLER...] [--v8] [--beside FILE]
                    the processor time of typical scripts, beside Deno; the folder has their libraries (--help)
  bench pictures ONRUSH [--nodes N] [--rounds N]
                    the processor time, sizes and quality of resized photos and of cards, beside libvips
  sim [OPTIONS]     simulate load balancing over 1,000 nodes, compare it with queueing theory and other policies, and
                    write tables and plots into target/simulation
                    (takes minutes; --effort 10 is a quick version)
  fmt | lint        format the code; check format and lints, also of Python, shell, JavaScript and TypeScript
  guests [NAME...]  build the example functions and the guests of tests into their folders "prebuilt"
  release [--binary FILE] [--out DIR] [--fast]
                    build a static binary, and make a tarball, a .deb and a wheel in target/dist
                    (--fast: without profile-guided optimisation and the rebuild of built-in components, and less
                    compressed)
  release --check   install and run each of them on a clean Debian, in containers
  setup             install the packages that a build needs; the other verbs install their own
  chaos SCENARIO    fault injection:
                      seeds [--kind faults | operator]
                                          deterministic simulation of whole clusters, from seeds
                      nodes [SCENARIO... | list | all] [--rounds N] [--calls N] [--call-rate N]
                                          real nodes with process, network, disk and clock faults; needs root
                      nodes links [CASE... | --list] [--binary FILE] [--jobs N]
                                          one broken link at a time, between each pair of roles; needs root
                      long                the tests that `./x test` leaves out, because each takes minutes
                      workers [BINARY]    3 -> 30 -> 3 nodes, ten times; the workers vanish with their disks
                      routes [--binary FILE] [--server NAME] [--requests N] [--seed N]
                                          requests that try to get past the filters of routes, to real servers
                      crowd [tickets | draw] [--binary FILE] [--visitors N] [--help]
                                          20,000 visitors buy tickets, through two deploys and a killed node; then
                                          they draw for prizes on both engines, while workers are drained and killed
                      database [--binary FILE] [--buyers N] [--seats N] [--workers N]
                                          10,000 buyers for 1,000 seats in PostgreSQL, while nodes die and join
                      disks [--binary FILE] [ACTIVITY...]
                                          a voter's disk fills during snapshots, compaction and more; needs root
                      memory [--binary FILE] [--limit NAME]
                                          ten times each memory limit, from fast and from slow clients
                      websockets [BINARY] the Autobahn test suite against a channel; needs micromamba
                      compose [BINARY] [SCENARIO... | list | short | all] [--rounds N]
                                          the cluster of docker-compose.yml is killed, paused, partitioned and half
                                          broken under load; needs Docker, and Rust for its clients
                      kubernetes [BINARY] the Helm chart on a real Kubernetes: workers scale, pods are replaced;
                                          needs root and Docker
                      service             the systemd unit: killed, short of memory, stopped; in containers
                      certificates        ten renewals by ACME while leaders are killed; takes 11 minutes
                      upgrade OLD_BINARY  a rolling upgrade from the previous release, and back, under load
  isolation         run the tests of process isolation in a virtual machine whose kernel has every layer
                    (takes minutes)
  fuzz [TARGET... | list] [--seconds N]
                    run the fuzz targets, each for a minute or N seconds; TARGET FILE: run one input again
  mutants [NAME... | list]
                    mutation tests: apply known bugs to a copy of the tree; a test must catch each
  wpt FOLDER [--binary FILE] [--update] [FILTER...]
                    run your copy of the web-platform-tests as scripts, and compare with the expected failures
                    (--update: rewrite that list; FILTER: only files whose path contains it)
  help              this text

Missing Debian packages are installed with apt-get, through sudo unless you are root.
CARGO_TARGET_DIR is honoured. Do not set RUSTFLAGS: it would replace the flags in .cargo/config.toml.

  ./x demo            see it work
  ./x test            before you send a change
  ./x test router     test a single crate
TEXT
}

check_rust() {
  command -v cargo >/dev/null || die "Rust was not found: install $MIN_RUST or newer from https://rustup.rs"
  local have
  have=$(rustc --version | sed -E 's/^rustc ([0-9]+\.[0-9]+).*/\1/')
  [[ $(printf '%s\n' "$MIN_RUST" "$have" | sort -V | head -n 1) == "$MIN_RUST" ]] ||
    die "Rust $have is too old, $MIN_RUST or newer is needed: run 'rustup update stable'"
}

# setup_tools [PACKAGE...]: checks the Rust version, and installs what a build needs together with these packages.
setup_tools() {
  check_rust
  if [[ -v RUSTFLAGS ]]; then
    say "ignoring RUSTFLAGS, which would replace the flags in .cargo/config.toml"
    unset RUSTFLAGS
  fi
  need_packages "to build and run Onrush" libclang-dev g++ make pkg-config "$@"
}

# setup_host [PACKAGE...]: the same, and provides RocksDB.
setup_host() { setup_tools "$@"; use_rocksdb; }

setup_lints() {
  local component
  check_rust
  for component in rustfmt clippy; do
    cargo "${component/rustfmt/fmt}" --version >/dev/null 2>&1 && continue
    say "adding the Rust component $component"
    rustup component add "$component"
  done
}

# Guests are compiled with rustup's wasm32-wasip2 target if it is installed, otherwise with Debian's Rust.
setup_guests() {
  need_packages "to compile guests with C" clang clang-19 llvm-19 lld lld-19 patch wasi-libc libsimde-dev
  [[ -d $(rustc --print sysroot)/lib/rustlib/wasm32-wasip2/lib ]] && return
  need_packages "to compile guests, as rustup's target wasm32-wasip2 is not installed" \
    rustc-web cargo-web rust-web-src wasi-libc lld
}

demo() {
  [[ " $* " =~ \ (--help|-h)\  ]] || setup_host curl ca-certificates
  exec "$root/scripts/demo.sh" "$@"
}

# Not `install`, which would hide the command of that name.
install_binary() {
  local options=()
  [[ ${1:-} != --root=* ]] || set -- --root "${1#*=}" "${@:2}"
  if (($#)); then
    [[ $# == 2 && $1 == --root && -n $2 ]] || die "usage: ./x install [--root DIR]"
    options=(--root "$(cd "$caller_directory" && realpath -m -- "${2/#\~\//$HOME/}")")
  fi
  setup_host
  exec cargo install --locked --path bin/onrush "${options[@]}"
}

fmt() { setup_lints; cargo fmt --all; }
guests() { setup_tools; setup_guests; "$root/examples/build.sh" "$@"; }
release() {
  [[ " $* " =~ \ (--binary|--check|--help|-h)\  ]] || setup_host
  exec "$root/scripts/release.sh" "$@"
}

lint() {
  setup_host
  setup_lints
  cargo fmt --all --check
  lint_rust
  "$root/scripts/lint.sh"
}

bench() {
  if [[ " $* " =~ \ (--binary|--help|-h)\  || ! ${1:-} =~ ^(run|all)$ ]]; then setup_tools; else setup_host; fi
  case ${1:-list} in
    run | all)
      need_packages "to generate load, pin processes to cores and run the compared systems" \
        wrk curl util-linux nginx-light libnginx-mod-nchan etcd-server nats-server
      exec "$root/tests/bench/run.sh" "$@"
      ;;
    save-to-served) exec "$root/tests/bench/save-to-served.sh" "${@:2}" ;;
    bursts)
      need_packages "to generate load, pin processes to cores and run a database" \
        hey wrk util-linux python3 postgresql pgbouncer nginx-light nodejs openssl strace
      exec python3 -B "$root/tests/bench/bursts/run.py" "${@:2}"
      ;;
    handlers) exec "$root/tests/bench/handlers.sh" "${@:2}" ;;
    pictures) exec "$root/tests/bench/pictures.sh" "${@:2}" ;;
    list | report) exec "$root/tests/bench/run.sh" "$@" ;;
    *) die "usage: ./x bench [list | run ROW... | all | report | bursts ONRUSH | handlers ONRUSH | save-to-served ONRUSH |
  pictures ONRUSH] [--quick] [--beside FILE]" ;;
  esac
}

sim() {
  setup_tools
  exec nice -n 10 cargo run -p onrush-balancer-sim -- all --out "$target/simulation" "$@"
}

fuzz() {
  setup_host
  need_packages "to compile libFuzzer" g++
  exec "$root/tests/fuzz/run.sh" "$@"
}

isolation() {
  setup_host
  exec "$root/tests/checks/isolation.sh"
}

mutants() {
  setup_host
  need_packages "to apply patches" git
  exec "$root/tests/mutants/run.sh" "$@"
}

wpt() {
  need_packages "to run the web-platform-tests" python3
  [[ " $* " =~ \ (--binary|--help|-h)\  ]] || { setup_host; build_binaries onrush; }
  cd "$caller_directory"
  exec python3 -B "$root/tests/wpt/run.py" --binary "$target/debug/onrush" "$@"
}

chaos() {
  local mode=${1:-seeds}
  (($#)) && shift
  [[ $mode != nodes || ${1:-} != links ]] || mode="nodes links"
  # These scenarios build nothing if they are given a binary.
  if [[ $mode =~ ^(nodes\ links|routes|crowd|database|disks|memory)$ && " $* " =~ \ (--binary|--help|-h)\  ]]; then
    setup_tools
  else
    setup_host
  fi
  case $mode in
    # The optimised build takes minutes, but each seed then a third of the time.
    seeds) exec cargo run --quiet --locked --profile seeds -p onrush-dst -- seeds "$@" ;;
    nodes)
      [[ $(id -u) == 0 || " $* " =~ \ (list|--help)\  ]] ||
        die "network and mount namespaces need root: run 'sudo -E ./x chaos nodes', or './x chaos seeds', which does not"
      need_packages "to inject network, disk and clock faults" iproute2 util-linux libfaketime strace
      build_binaries onrush onrush-chaos
      exec "$target/debug/onrush-chaos" --binary "$target/debug/onrush" --logs "$target/chaos" "$@"
      ;;
    "nodes links")
      need_packages "to break links between nodes" iproute2 nftables python3 util-linux
      [[ " $* " =~ \ (--binary|--list|--help|-h)\  ]] || cargo build --release --locked -p onrush
      exec python3 -B "$root/tests/links/run.py" --binary "$target/release/onrush" --logs "$target/chaos/links" "${@:2}"
      ;;
    long) setup_lints; exec "$root/scripts/gate.sh" long ;;
    workers)
      (($#)) || cargo build --release --locked -p onrush
      OPTIMISED_ONRUSH=$(realpath "${1:-$target/release/onrush}") \
        exec cargo test --locked --workspace --test processes -- --ignored --nocapture thirty_nodes
      ;;
    routes)
      need_packages "to run servers behind the gateway" \
        python3 python3-flask python3-django gunicorn nodejs node-express golang-go php-cli
      [[ " $* " == *" --binary "* ]] || build_binaries onrush
      exec python3 -B "$root/tests/routes/run.py" --binary "$target/debug/onrush" "$@"
      ;;
    crowd)
      need_packages "to play the visitors" python3
      [[ " $* " == *" --binary "* ]] || cargo build --release --locked -p onrush
      if [[ -z ${ONRUSH_DENO:-} && ! " $* " =~ \ (tickets|snapshot|--help)\  ]]; then
        # Without the package, each node downloads Deno itself.
        (use_venv deno tests/programs/deno.txt) || true
        deno_dir=$(venv_path deno tests/programs/deno.txt)
        if [[ -f $deno_dir/complete ]]; then export ONRUSH_DENO=$deno_dir/bin/deno; fi
      fi
      exec python3 -B "$root/tests/crowd/run.py" --binary "$target/release/onrush" "$@"
      ;;
    database)
      need_packages "to run the database and play the buyers" postgresql python3
      [[ " $* " == *" --binary "* ]] || cargo build --release --locked -p onrush
      exec python3 -B "$root/tests/database/run.py" --binary "$target/release/onrush" "$@"
      ;;
    disks)
      need_packages "to run nodes on small disks" iproute2 python3 util-linux xz-utils
      [[ " $* " == *" --binary "* ]] || cargo build --release --locked -p onrush
      exec python3 -B "$root/tests/disks/run.py" --binary "$target/release/onrush" --logs "$target/chaos" "$@"
      ;;
    memory)
      need_packages "to run a database and the clients" postgresql python3
      [[ " $* " == *" --binary "* ]] || cargo build --release --locked -p onrush
      exec python3 -B "$root/tests/memory/run.py" --binary "$target/release/onrush" "$@"
      ;;
    websockets)
      (($#)) || build_binaries onrush
      exec "$root/tests/checks/websockets.sh" "${1:-$target/debug/onrush}"
      ;;
    compose)
      [[ ${1:-} != --binary ]] || shift
      if [[ ${1:-} == */* || -f ${1:-} ]]; then
        build_binaries onrush-chaos
        cd "$caller_directory"
        exec "$root/tests/checks/compose.sh" "$@"
      fi
      build_binaries onrush onrush-chaos
      exec "$root/tests/checks/compose.sh" "$target/debug/onrush" "$@"
      ;;
    kubernetes)
      (($#)) || build_binaries onrush
      exec "$root/tests/checks/kubernetes.sh" "${1:-$target/debug/onrush}"
      ;;
    service) exec "$root/tests/checks/service.sh" "$@" ;;
    certificates)
      need_packages "to run a certificate authority" pebble curl
      exec cargo test --locked --workspace --test processes -- --ignored --nocapture ten_renewals
      ;;
    upgrade)
      [[ $# == 1 && -x $1 ]] || die "usage: ./x chaos upgrade OLD_BINARY, the executable of the previous release"
      ONRUSH_OLD_BINARY=$(realpath "$1") exec cargo test --locked --workspace --test processes -- --nocapture \
        --test-threads 1 upgrade::
      ;;
    *) die "unknown scenario $mode: ./x help lists them" ;;
  esac
}

setup() {
  setup_tools
  if command -v dpkg-query >/dev/null; then say "everything for a build is installed"; fi
}

# test_crate NAME [FILTER]: NAME is `router`, `onrush-router` or `crates/router`.
test_crate() {
  local package runner=(cargo test --tests)
  package=$(basename -- "$1")
  [[ $package == onrush* ]] || package=onrush-$package
  # Real nodes need the schedule in .config/nextest.toml. Elsewhere, a process per test costs as much as the tests.
  if [[ $package == onrush ]] && cargo nextest --version >/dev/null 2>&1; then runner=(cargo nextest run); fi
  # tests/features says why it is selected too. The tested crate is the one that changes, so it is incremental. With
  # fewer units than modules, rustc merges them by size, and one changed line regroups dozens.
  exec "${runner[@]}" --locked -p "$package" -p onrush-features \
    --config "profile.dev.package.$package.incremental=true" \
    --config "profile.dev.package.$package.codegen-units=4096" "${@:2}"
}

run_test() {
  [[ ${1:-} != -* ]] || die "usage: ./x test [CRATE [FILTER]]"
  setup_host
  (($# == 0)) || test_crate "$@"
  setup_lints
  exec "$root/scripts/gate.sh"
}

verb=${1:-help}
(($#)) && shift
# The verbs look for the word `--binary`, to know whether they have to build.
arguments=()
for argument; do
  if [[ $argument == --binary=* ]]; then arguments+=(--binary "${argument#*=}"); else arguments+=("$argument"); fi
done
set -- "${arguments[@]}"
export ONRUSH_X_TARGET=$target ONRUSH_X_CACHE=$cache
# Downloads may need the proxy, but it cannot reach the servers that tests start.
if [[ -n ${http_proxy:-}${HTTP_PROXY:-}${https_proxy:-}${HTTPS_PROXY:-}${all_proxy:-}${ALL_PROXY:-} ]]; then
  no_proxy=${no_proxy:-${NO_PROXY:-}}
  [[ $no_proxy == '*' ]] || no_proxy=localhost,127.0.0.1,::1${no_proxy:+,$no_proxy}
  export no_proxy NO_PROXY=$no_proxy
fi
case $verb in
  test) run_test "$@" ;;
  install) install_binary "$@" ;;
  demo | bench | sim | chaos | isolation | fuzz | mutants | wpt) "$verb" "$@" ;;
  help | fmt | lint | guests | release | setup) "$verb" "$@" ;;
  -h | --help) help ;;
  *) say "unknown verb '$verb': ./x help lists them"; exit 2 ;;
esac
