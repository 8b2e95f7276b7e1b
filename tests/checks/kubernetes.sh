#!/usr/bin/env bash
# Tests the Helm chart on a real Kubernetes of one machine. Needs root and Docker, but no registry.
#
#   tests/checks/kubernetes.sh ONRUSH      ONRUSH: the binary of the nodes
#
# Under writes of keys and objects, workers follow `wanted_workers` from 0 to 5 and back, a control pod is deleted, and
# the chart is reinstalled and upgraded. Every acknowledged write must then be readable. A failure keeps the logs.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: tests/checks/kubernetes.sh ONRUSH}")
readonly root binary chart=$root/deploy/helm/onrush
readonly IMAGE=local.test/onrush:kubernetes MAX_WORKERS=5 CALLERS=24 PATIENCE=600
readonly WORKERS=app.kubernetes.io/component=worker

# shellcheck source=scripts/lib/tools.sh
source "$root/scripts/lib/tools.sh"
# shellcheck source=tests/checks/kubernetes/cluster.sh
source "$root/tests/checks/kubernetes/cluster.sh"

say() { printf 'kubernetes: %3d s: %s\n' "$SECONDS" "$*"; }
fail() { echo "FAILED: $*"; exit 1; }

onrush() { "$binary" "$@"; }

read_secret() {
  kubectl get secret test-tokens --output json | jq -er --arg key "$1" '.data[$key] // empty | @base64d'
}

service_address() { kubectl get service "test-$1" --output 'jsonpath={.spec.clusterIP}:{.spec.ports[0].port}'; }

# A node's certificate does not name the Services.
request() { curl --fail --silent --show-error --insecure --max-time 30 --oauth2-bearer "$ONRUSH_TOKEN" "$@"; }
replies() { [[ $(request "https://$gateway/function/$1") == "$2" ]]; }

# has_members COUNT: all of them are ready, and there are no others.
has_members() {
  request "https://$ONRUSH_API/v1/stats" | jq -c '[.nodes[] | {name, state}]' | tee /dev/stderr |
    jq -e --argjson count "$1" 'length == $count and all(.state == "ready")'
}

# has_no_pods [FLAG...]
has_no_pods() { kubectl get pods "$@" --output json | jq -e '.items == []'; }

install_chart() {
  # Few permits, so that a light load needs five workers. A debug build compiles slowly.
  cat >values.yaml <<YAML
image: $IMAGE
control: {resources: null}
workers: {resources: null}
settings: |
  [tune.worker]
  max-running = 4
  late-running = 3
  [tune.wasm]
  compile-time = "10m"
YAML
  # By default, the pods must meet the strictest standard.
  kubectl label namespace default pod-security.kubernetes.io/enforce=restricted --overwrite >/dev/null
  helm install test "$chart" --values values.yaml --wait --timeout "${PATIENCE}s" >/dev/null

  ONRUSH_API=$(service_address api) ONRUSH_TOKEN=$(read_secret admin-token) gateway=$(service_address gateway)
  export ONRUSH_API ONRUSH_TOKEN
  wait_until "$PATIENCE" "three control nodes and a worker" has_members 4
  wait_until "$PATIENCE" "the autoscaler's token" read_secret stats-token
  say "installed"
}

check_permissions() {
  local account=system:serviceaccount:default:test-control status
  [[ $(kubectl auth can-i list secrets --as "$account") == no ]] || fail "control pods may list Secrets"
  # Without a body: over HTTP/2, curl 7.88 can lose a response that arrives while it is still sending.
  status=$(ONRUSH_TOKEN=$(read_secret stats-token) request --no-fail --output /dev/null --write-out '%{http_code}' \
    --request PUT "https://$ONRUSH_API/v1/keys/data/forbidden")
  [[ $status == 403 ]] || fail "a write with the autoscaler's token got $status"
}

deploy_script() {
  cat >wait.js <<'JS'
export default {
  async fetch(request) {
    console.log("printed by the script");
    await new Promise((resolve) => setTimeout(resolve, Number(new URL(request.url).searchParams.get("ms"))));
    return new Response("waited");
  },
};
JS
  onrush deploy wait.js >/dev/null
  wait_until "$PATIENCE" "the script" replies wait waited
  say "deployed a script"
}

# Writes through each pod in turn, also through workers and pods that are stopping.
write_until_stopped() {
  local number=0 kind pods
  until [[ -e stop-writing ]]; do
    if ((number % 5 == 0)); then
      read -ra pods <<<"$(kubectl get pods --output 'jsonpath={.items[*].status.podIP}')"
    fi
    ((${#pods[@]})) || { sleep 1; continue; }
    number=$((number + 1))
    for kind in keys objects; do
      if content_of "$kind/data/$number" | request --max-time 5 --request PUT --data-binary @- \
        "https://${pods[number % ${#pods[@]}]}:7070/v1/$kind/data/$number" >/dev/null 2>>logs/writes.log; then
        echo "$kind/data/$number" >>acknowledged
      fi
    done
    sleep 1
  done
}

content_of() { if [[ $1 == keys/* ]]; then echo "$1"; else seq --format "$1 %g" 5000; fi; }

call_until_stopped() {
  until [[ -e stop-calling ]]; do
    request "https://$gateway/function/wait?ms=5000" >/dev/null 2>>logs/calls.log || sleep 5
  done
}

# scale_until COUNT: an autoscaler, which ends when it has set this number of workers.
scale_until() {
  local token wanted deadline=$((SECONDS + PATIENCE))
  token=$(read_secret stats-token)
  while ((SECONDS < deadline)); do
    wanted=$(ONRUSH_TOKEN=$token request "https://$ONRUSH_API/v1/stats" | jq -e .wanted_workers) ||
      fail "no wanted_workers in /v1/stats"
    wanted=$((wanted < MAX_WORKERS ? wanted : MAX_WORKERS))
    kubectl scale deployment/test-worker --replicas "$wanted" >/dev/null
    if ((wanted == $1)); then return; fi
    sleep 3
  done
  fail "wanted_workers is $wanted instead of $1"
}

scale_to_zero() {
  scale_until 0
  wait_until "$PATIENCE" "the end of the workers' pods" has_no_pods --selector "$WORKERS"
  # Less than the minute after which silent ones are removed.
  wait_until 30 "the workers to leave" has_members 3
  say "no workers"
}

worker_has_printed() { kubectl logs --selector "$WORKERS" --tail -1 | grep -c "printed by the script"; }

follow_burst() {
  local callers=()
  for _ in $(seq "$CALLERS"); do
    call_until_stopped &
    callers+=($!)
  done
  scale_until "$MAX_WORKERS"
  wait_until "$PATIENCE" "the workers" has_members $((3 + MAX_WORKERS))
  wait_until "$PATIENCE" "the script's output in a worker's log" worker_has_printed
  say "$MAX_WORKERS workers, which run calls"

  touch stop-calling
  wait "${callers[@]}"
  scale_to_zero
}

# The pod that formed the cluster must not form another.
delete_control_pod() {
  kubectl delete pod test-control-0 >/dev/null
  wait_until "$PATIENCE" "the new pod" kubectl wait --for condition=Ready pod/test-control-0
  wait_until "$PATIENCE" "three control nodes" has_members 3
  say "deleted a control pod"
}

# The volumes and the Secret remain. All control pods are gone at once, and return with other addresses.
reinstall_chart() {
  helm uninstall test >/dev/null
  wait_until "$PATIENCE" "the end of all pods" has_no_pods
  install_chart
  wait_until "$PATIENCE" "the script" replies wait waited
}

# Replaces every pod, and adds one that cannot depend on the first join token, which lasts only a day.
upgrade_chart() {
  local tokens
  tokens=$(kubectl get secret test-tokens --output 'jsonpath={.data}')
  onrush token revoke first-nodes >/dev/null
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gateway.test \
    -addext subjectAltName=DNS:gateway.test -keyout tls.key -out tls.crt 2>/dev/null
  kubectl create secret tls gateway --cert tls.crt --key tls.key >/dev/null
  kubectl label namespace default pod-security.kubernetes.io/enforce- >/dev/null

  helm upgrade test "$chart" --values values.yaml --set programs=true,gateway.tlsSecret=gateway,control.replicas=4 \
    --wait --timeout "${PATIENCE}s" >/dev/null
  kubectl rollout status statefulset/test-control --timeout "${PATIENCE}s" >/dev/null
  wait_until "$PATIENCE" "four control nodes and no worker" has_members 4
  [[ $(kubectl get secret test-tokens --output 'jsonpath={.data}') == "$tokens" ]] || fail "the tokens have changed"
  request --no-insecure --cacert tls.crt --connect-to "::$gateway" https://gateway.test/readyz >/dev/null
  wait_until "$PATIENCE" "the script" replies wait waited
  say "upgraded, with a further control pod"
}

deploy_image() {
  mkdir -p site/www
  cp /bin/busybox site/
  echo "from an image" >site/www/index.html
  pack_image site site '["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]'
  onrush deploy site --image site.tar >/dev/null
  wait_until "$PATIENCE" "the image" replies site/ "from an image"
  say "deployed an image"
}

read_writes() {
  local path kind
  for kind in keys objects; do
    (($(grep -c "^$kind/" acknowledged) >= 20)) || fail "too few writes of $kind were acknowledged"
  done
  while read -r path; do
    request "https://$ONRUSH_API/v1/$path" | cmp - <(content_of "$path") || fail "$path is lost or changed"
  done <acknowledged
  say "read all $(wc -l <acknowledged) acknowledged writes; $(wc -l <logs/writes.log) others had failed"
}

save_logs() {
  cp -r /var/log/pods logs/ || true
  kubectl --request-timeout 20s describe pods >logs/pods.txt 2>&1 || true
}

run_scenario() {
  local writer
  trap save_logs EXIT
  start_kubernetes onrush.tar
  say "Kubernetes runs"
  install_chart
  check_permissions
  deploy_script

  write_until_stopped &
  writer=$!
  scale_to_zero
  follow_burst
  delete_control_pod
  reinstall_chart
  scale_to_zero
  upgrade_chart
  deploy_image
  touch stop-writing
  wait "$writer"
  read_writes
}

run_in_namespaces() {
  [[ $(id -u) == 0 ]] || fail "namespaces and a kubelet need root"
  timeout 15 docker info >/dev/null 2>&1 || skip_unsupported "no Docker daemon responds"
  need_packages "to run Kubernetes" containernetworking-plugins busybox-static iproute2 iptables curl jq openssl
  # Docker's own packages have these two as well, and conflict with Debian's.
  use_command containerd "to run Kubernetes" containerd
  use_command runc "to run Kubernetes" runc
  use_conda kubernetes kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns
  unset ONRUSH_TOKEN ONRUSH_API ONRUSH_CA ONRUSH_CONTEXT ONRUSH_NAMESPACE

  work=$(mktemp -d)
  trap 'rm -rf --one-file-system "$work"' EXIT
  cd "$work"
  ONRUSH_IMAGE=$IMAGE "$root/deploy/image.sh" "$binary"
  docker save --output onrush.tar "$IMAGE"
  docker image rm "$IMAGE" >/dev/null

  if ! PATH=$conda/bin:$PATH unshare --net --mount --pid --uts --fork --kill-child --mount-proc \
    "$root/tests/checks/kubernetes.sh" "$binary" --inside; then
    mv logs "$work.logs"
    fail "the logs are in $work.logs"
  fi
  echo "kubernetes: passed"
}

if [[ $$ == 1 && ${2:-} == --inside ]]; then run_scenario; else run_in_namespaces; fi
