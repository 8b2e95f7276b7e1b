# Three nodes on one machine, for trying Onrush out. For Compose 1.29 and for Compose 2.
#
#   deploy/image.sh                     makes the image from your own build; or: docker-compose build
#   docker-compose up -d
#   onrush deploy hello --wasm examples/prebuilt/hello.wasm
#   curl http://127.0.0.1:8081/function/hello
#
# `--insecure` means no TLS and no tokens, so the ports are published on loopback only.
#
# With `--profile gateway`, there is a fourth node on port 8083, which is only a gateway and so forwards every call.
# Docker forbids the sandbox of programs and of the engine `v8`. ONRUSH_ISOLATION=none runs them without it.
x-node: &node
  image: ${ONRUSH_IMAGE:-onrush:local}
  build:
    context: .
    dockerfile: deploy/Dockerfile
  init: true
  restart: unless-stopped
  # Longer than a node takes to finish its calls and stop (docs/reference/settings.md).
  stop_grace_period: 60s
  ulimits:
    nofile:
      soft: ${ONRUSH_NOFILE:-16384}
      hard: ${ONRUSH_NOFILE:-16384}

# Nodes name their published ports to clients, which would be wrong for `onrush invoke` inside a container.
x-environment: &environment
  ONRUSH_GATEWAY: http://127.0.0.1:8080

services:
  node1:
    <<: *node
    hostname: node1
    command: >-
      start --insecure --data-dir /data --name node1 --advertise node1
      --gateway 0.0.0.0:8080 --api 0.0.0.0:7070 --peer 0.0.0.0:7071
      --seed node1:7071 --seed node2:7071 --seed node3:7071
      --process-isolation ${ONRUSH_ISOLATION:-full}
    environment:
      <<: *environment
      ONRUSH_ADVERTISE_GATEWAY: "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_1:-8080}"
    ports:
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_1:-8080}:8080"
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_API_1:-7070}:7070"
    volumes: ["node1:/data"]

  node2:
    <<: *node
    hostname: node2
    command: >-
      start --insecure --data-dir /data --name node2 --advertise node2
      --gateway 0.0.0.0:8080 --api 0.0.0.0:7070 --peer 0.0.0.0:7071
      --seed node1:7071 --seed node2:7071 --seed node3:7071
      --process-isolation ${ONRUSH_ISOLATION:-full}
    environment:
      <<: *environment
      ONRUSH_ADVERTISE_GATEWAY: "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_2:-8081}"
    ports:
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_2:-8081}:8080"
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_API_2:-7080}:7070"
    volumes: ["node2:/data"]

  node3:
    <<: *node
    hostname: node3
    command: >-
      start --insecure --data-dir /data --name node3 --advertise node3
      --gateway 0.0.0.0:8080 --api 0.0.0.0:7070 --peer 0.0.0.0:7071
      --seed node1:7071 --seed node2:7071 --seed node3:7071
      --process-isolation ${ONRUSH_ISOLATION:-full}
    environment:
      <<: *environment
      ONRUSH_ADVERTISE_GATEWAY: "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_3:-8082}"
    ports:
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_3:-8082}:8080"
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_API_3:-7090}:7070"
    volumes: ["node3:/data"]

  node4:
    <<: *node
    profiles: ["gateway"]
    hostname: node4
    command: >-
      start --insecure --data-dir /data --name node4 --advertise node4
      --gateway 0.0.0.0:8080 --api 0.0.0.0:7070 --peer 0.0.0.0:7071
      --seed node1:7071 --seed node2:7071 --seed node3:7071
      --roles gateway
    environment:
      <<: *environment
      ONRUSH_ADVERTISE_GATEWAY: "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_4:-8083}"
    ports:
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_GATEWAY_4:-8083}:8080"
      - "${ONRUSH_BIND:-127.0.0.1}:${ONRUSH_API_4:-7100}:7070"
    volumes: ["node4:/data"]

volumes:
  node1:
  node2:
  node3:
  node4:
