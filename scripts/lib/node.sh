# shellcheck shell=bash
# shellcheck disable=SC2034 # the variables are for the script that sources this one
# What the checks with nodes share. Sourcing it creates the folder $work, which is removed on exit.

unset ONRUSH_API ONRUSH_TOKEN ONRUSH_CA ONRUSH_GATEWAY ONRUSH_NAMESPACE
work=$(mktemp -d)
node=

# stop_process [PID]: ends a child of this shell, and waits for it.
stop_process() {
  if [[ -n $1 ]]; then kill "$1" 2>/dev/null || true; wait "$1" 2>/dev/null || true; fi
}

clean_up() { stop_process "$node"; rm -rf "$work"; }
trap clean_up EXIT

# launch_node FOLDER ONRUSH FLAG...: starts a node on free ports of loopback, waits until it is ready, and sets $node to
# its process. FOLDER gets its "data", its "log" and its output, "out".
launch_node() {
  local waited
  mkdir -p "$1"
  "$2" start --data-dir "$1/data" --gateway 127.0.0.1:0 --api 127.0.0.1:0 --peer 127.0.0.1:0 "${@:3}" \
    >"$1/out" 2>"$1/log" &
  node=$!
  for ((waited = 0; waited < 600; waited++)); do
    grep -qsx ready "$1/out" && break
    kill -0 "$node" 2>/dev/null || break
    sleep 0.1
  done
  grep -qx ready "$1/out" || { echo "FAILED: the node did not start"; cat "$1/log"; exit 1; }
}

# start_node ONRUSH [FLAG...]: starts a cluster of one node in $work, and sets $api and $gateway.
start_node() {
  launch_node "$work" "$1" --name node-1 --process-isolation none "${@:2}"
  api=$(sed -n 's/^api //p' "$work/out")
  gateway=$(sed -n 's/^gateway //p' "$work/out")
}
