# The manual: docs/operate/autoscaling.md, "Kubernetes".

# An image of deploy/Dockerfile, in a registry that your machines can reach.
image: onrush:local
imagePullSecrets: []

control:
  # Three of them vote. Before you lower the number, run `onrush node remove` for the last pods. Delete their volume
  # claims afterwards.
  replicas: 3
  # Kubernetes refuses to change these two after the installation. An empty class is the default class.
  storage: 20Gi
  storageClass: ""
  # A node adapts its own limits to the memory limit of its pod.
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  # Keep them off machines that can be taken away.
  nodeSelector: {}
  tolerations: []

workers:
  # null leaves the number to an autoscaler, also during upgrades. It then begins at 1.
  replicas: null
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []

# Scales the workers by `wanted_workers`. Needs KEDA, and has not been tested with it.
keda:
  enabled: false
  # Required. true: KEDA's operator must trust ca.pem of the Secret of tokens. false: the token is sent unverified.
  verifyCertificate: null
  minWorkers: 0
  maxWorkers: 20

gateway:
  serviceType: ClusterIP
  # Of the Service, such as 443.
  port: 8080
  # Of the Service, such as those that configure a cloud's load balancer.
  annotations: {}
  # With a LoadBalancer or NodePort, only `Local` preserves the addresses of clients, which `ip-allow` and limits per
  # address need.
  externalTrafficPolicy: ""
  # `PreferDualStack` gives the Service both IPv4 and IPv6. Nodes listen on all addresses of their pods.
  ipFamilyPolicy: ""
  # A Secret of type kubernetes.io/tls. Without it, the gateway's certificate names only its pod.
  tlsSecret: ""

# Scripts and components run in unprivileged pods. Programs and images also need:
#
# - bubblewrap, which the image has, and their interpreters, which it has not. Images bring their own.
# - user namespaces and an unmasked /proc, which container runtimes deny by default.
# - for limits by the kernel, a delegated cgroup v2, which a pod does not get.
#
# `true` makes the nodes' containers privileged, still under an unprivileged user, and starts them with
# `--process-isolation available`. Use it only for code that you trust: see docs/operate/isolation.md.
programs: false

# Writes what functions print to the log of the pod. Turn it off if `settings` has the table [tune.worker.logs].
printFunctionLogs: true

# The settings file of all nodes, in TOML: docs/reference/settings.md. A change restarts the pods.
settings: ""

# A pod serves for 5 s while the Services forget it, and its node then stops within 50 s. Raise this together with
# `drain-grace`.
terminationGracePeriodSeconds: 60

clusterDomain: cluster.local
