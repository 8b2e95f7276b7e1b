# shellcheck shell=bash
# A Kubernetes of one machine, without a registry. The caller must be the first process of its own network, mount, PID
# and UTS namespaces: no route leads out, and everything ends with it. All files go to the working directory.

readonly HOST=10.88.0.1 POD_NETWORK=10.88.0.0/24 SERVICE_NETWORK=10.96.0.0/24

# wait_until SECONDS WHAT COMMAND...
wait_until() {
  local deadline=$((SECONDS + $1))
  until "${@:3}" >wait.out 2>&1; do
    ((SECONDS < deadline)) || { cat wait.out; echo "FAILED: waited $1 s for $2"; exit 1; }
    sleep 2
  done
}

# pack_image NAME DIRECTORY ENTRYPOINT: writes NAME.tar as `docker save` would. ENTRYPOINT is a JSON list.
pack_image() {
  local parts
  parts=$(mktemp -d -p .)
  tar -C "$2" -cf "$parts/layer.tar" .
  jq -n --arg architecture "$(dpkg --print-architecture)" --argjson entrypoint "$3" \
    --arg layer "sha256:$(sha256sum "$parts/layer.tar" | cut -c 1-64)" \
    '{$architecture, os: "linux", config: {Entrypoint: $entrypoint}, rootfs: {type: "layers", diff_ids: [$layer]}}' \
    >"$parts/config.json"
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"local.test/$1:1\"], \"Layers\": [\"layer.tar\"]}]" \
    >"$parts/manifest.json"
  tar -C "$parts" -cf "$1.tar" config.json manifest.json layer.tar
}

# A kubelet changes sysctls and control groups that no namespace covers. It gets copies, or cannot write.
protect_host() {
  local path
  for path in /run /var/log /var/lib; do mount -t tmpfs tmpfs "$path"; done
  for path in $(findmnt --noheadings --list --types cgroup,cgroup2 --output TARGET); do
    mount -o remount,bind,ro "$path"
  done
  mkdir sysctls
  for path in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
    cat "/proc/sys/$path" >"sysctls/${path//\//.}"
    mount --bind "sysctls/${path//\//.}" "/proc/sys/$path"
  done
}

create_network() {
  hostname machine
  ip link set lo up
  # Without an address of its own, a bridge changes it when pods come and go.
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add "$HOST/24" dev cni0
  ip link set cni0 up
  ip route add "$SERVICE_NETWORK" dev cni0
  mkdir cni
  cat >cni/pods.conflist <<JSON
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true,
  "ipam": {"type": "host-local", "subnet": "$POD_NETWORK", "rangeStart": "10.88.0.10",
    "routes": [{"dst": "$SERVICE_NETWORK"}]}}]}
JSON
}

start_api_server() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,1,system:masters" >users.csv
  openssl genrsa -out accounts.key 2048 2>/dev/null
  cat >"$KUBECONFIG" <<YAML
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$HOST:6443", certificate-authority: $PWD/certs/apiserver.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
YAML
  etcd --data-dir etcd --unsafe-no-fsync >logs/etcd.log 2>&1 &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --bind-address "$HOST" \
    --advertise-address "$HOST" --service-cluster-ip-range "$SERVICE_NETWORK" --token-auth-file users.csv \
    --authorization-mode RBAC --allow-privileged --kubelet-preferred-address-types InternalIP \
    --service-account-issuer https://local.test \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    >logs/kube-apiserver.log 2>&1 &
}

start_containerd() {
  # A rootless runc does without control groups.
  printf '#!/bin/sh\nexec %s --rootless=true "$@"\n' "$(command -v runc)" >runc
  chmod +x runc
  cat >containerd.toml <<TOML
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "local.test/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = { BinaryName = "$PWD/runc" }
TOML
  containerd --config containerd.toml >logs/containerd.log 2>&1 &
  wait_until 120 containerd test -S /run/containerd/containerd.sock
}

start_controllers() {
  local controllers=deployment,replicaset,statefulset,disruption,endpointslice,garbagecollector,nodelifecycle
  controllers+=,serviceaccount,root-ca-cert-publisher,persistentvolume-binder
  kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers "$controllers" --root-ca-file certs/apiserver.crt --node-monitor-grace-period 10m \
    >logs/kube-controller-manager.log 2>&1 &
  kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 >logs/kube-scheduler.log 2>&1 &
  # The zeros leave the kernel's connection tracking as it is.
  kube-proxy --kubeconfig "$KUBECONFIG" --masquerade-all --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 >logs/kube-proxy.log 2>&1 &
  printf '.:53 {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s test\n }\n}\n' "$HOST" "$KUBECONFIG" >Corefile
  coredns -conf Corefile >logs/coredns.log 2>&1 &
}

start_kubelet() {
  cat >kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $HOST
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "0%"}
# How soon a pod sees a changed Secret. The default is a minute.
syncFrequency: 10s
volumePluginDir: $PWD/plugins
resolvConf: ""
clusterDNS: [$HOST]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
YAML
  kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir "$PWD/kubelet" --cert-dir "$PWD/kubelet-certs" \
    --node-ip "$HOST" >logs/kubelet.log 2>&1 &
}

# create_volumes COUNT
create_volumes() {
  local number
  for number in $(seq "$1"); do
    mkdir -p "volumes/$number"
    cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $PWD/volumes/$number}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
YAML
  done | kubectl create --filename - >/dev/null
}

# start_kubernetes IMAGE_ARCHIVE...
start_kubernetes() {
  local archive
  export HOME=$PWD KUBECONFIG=$PWD/kubeconfig
  unset HTTP_PROXY HTTPS_PROXY ALL_PROXY http_proxy https_proxy all_proxy "${!HELM_@}" "${!XDG_@}"
  mkdir -p logs pause
  cp /bin/busybox pause/
  pack_image pause pause '["/busybox", "sleep", "infinity"]'

  protect_host
  create_network
  start_api_server
  start_containerd
  for archive in pause.tar "$@"; do ctr --namespace k8s.io images import "$archive" >/dev/null; done
  wait_until 300 "the API server" kubectl get --raw /readyz
  start_controllers
  start_kubelet
  create_volumes 4
  wait_until 300 "the kubelet" kubectl wait --for condition=Ready node/machine
}
