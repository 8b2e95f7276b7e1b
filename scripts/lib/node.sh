# shellcheck shell=bash
# shellcheck disable=SC2034 # the variables are for the script that sources this one
# What the checks with a single node share. Sourcing it creates the folder $work, which is removed on exit.

unset ONRUSH_API ONRUSH_TOKEN ONRUSH_CA ONRUSH_GATEWAY ONRUSH_NAMESPACE
work=$(mktemp -d)
node=

# stop_process [PID]: ends a child of this shell, and waits for it.
stop_process() {
  if [[ -n $1 ]]; then kill "$1" 2>/dev/null || true; wait "$1" 2>/dev/null || true; fi
}

clean_up() { stop_process "$node"; rm -rf "$work"; }
trap clean_up EXIT

# start_node ONRUSH [FLAG...]: starts a cluster of one node on free ports of loopback, and sets $api and $gateway.
# Its data is in $work/data and its log in $work/log.
start_node() {
  local waited
  "$1" start --name node-1 --data-dir "$work/data" --process-isolation none \
    --gateway 127.0.0.1:0 --api 127.0.0.1:0 --peer 127.0.0.1:0 "${@:2}" >"$work/out" 2>"$work/log" &
  node=$!
  for ((waited = 0; waited < 600; waited++)); do
    grep -qsx ready "$work/out" && break
    kill -0 "$node" 2>/dev/null || break
    sleep 0.1
  done
  grep -qx ready "$work/out" || { echo "FAILED: the node did not start"; cat "$work/log"; exit 1; }
  api=$(sed -n 's/^api //p' "$work/out")
  gateway=$(sed -n 's/^gateway //p' "$work/out")
}
