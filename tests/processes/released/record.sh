#!/usr/bin/env bash
# Lets a released build store a cluster for the tests of conversions, and packs its data directories.
# usage: record.sh five-nodes|worker|full-group|held-at-9 OLD_BINARY ARCHIVE
set -euo pipefail

here=$(realpath "$(dirname "$0")")
scenario=$1 old=$(realpath "$2") archive=$(realpath "$3")
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
cd "$work"
touch node.toml

# start NUMBER NAME [ARGUMENT...]
start() {
  "$old" start --insecure --name "$2" --data-dir "$2" --config node.toml --seed 127.0.0.1:21171 \
    --peer "127.0.0.1:21${1}71" --api "127.0.0.1:21${1}70" --gateway "127.0.0.1:21${1}80" "${@:3}" 2>"$2.log" &
  until curl -fso /dev/null "http://127.0.0.1:21${1}70/readyz"; do sleep 0.2; done
}

put() {
  curl -fsSo /dev/null --retry 10 -X PUT --data-binary @- "http://127.0.0.1:21${receiver:-1}70/v1/$1"
}

# The keys and objects early0, early1 and so on, each with its name as the value.
put_early() {
  for ((number = 0; number < $1; number++)); do
    for kind in keys objects; do printf 'early%d' "$number" | put "$kind/s/early$number"; done
  done
}

case $scenario in
  five-nodes)
    for node in 1 2 3 4 5; do start "$node" "n$node"; done
    put_early 24
    ;;
  worker)
    printf '[tune.objects]\ncopies = 1\n' >node.toml
    start 1 n1
    start 2 n2 --roles gateway,worker
    sleep 3
    # The node that receives an upload keeps a copy.
    receiver=2 put_early 24
    ;;
  full-group)
    for node in 1 2 3; do start "$node" "n$node"; done
    put_early 3
    for number in {0..62}; do python3 -c "print('%08d' % $number * 131072, end='')" | put "keys/large/$number"; done
    ;;
  held-at-9)
    printf '[tune.consensus]\nhighest-level = 9\n' >node.toml
    start 1 n1 --process-isolation available
    mkdir app
    # The server of the tests in projects.rs.
    { echo "open('/tmp/old.db', 'w')"; sed -n '/^const SERVER/,/^"#;/{//!p}' "$here/../projects.rs"; } >app/server.py
    printf "app = 'app'\n[function.app]\nruntime = 'python'\ncommand = 'python3 server.py'\ncontainer = true\n" \
      >app/onrush.toml
    "$old" --api http://127.0.0.1:21170 up -f app/onrush.toml
    "$old" --api http://127.0.0.1:21170 cluster upgrade --hold
    ;;
  *) exit 2 ;;
esac

# Until the groups have all their replicas. Then all nodes end together, so that none hands anything over.
sleep 10
jobs -p | xargs kill -KILL
wait
tar -c --owner 0 --group 0 --exclude 'LOG*' --exclude 'compiled' --exclude 'programs*' n[0-9] | xz >"$archive"
