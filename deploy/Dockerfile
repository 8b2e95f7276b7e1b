# The image of a node, in two ways:
#
#   docker build -f deploy/Dockerfile -t onrush:local .      compiles Onrush; needs a registry for the base images
#   deploy/image.sh [BINARY]                                 adds a compiled binary to the stage `base`; needs none
#
# A stopping node finishes its calls, so give it more than Docker's 10 s: `docker run --stop-timeout 60 ...`.
#
# BASE needs a glibc no older than that of the machine that compiled the binary. The classic builder runs every stage
# before the target, even if it is not needed: hence the order.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS base
# The image of deploy/base-image.sh has the packages already. curl is for the health check. tini reaps orphaned
# processes of functions, which would remain as zombies if the node was PID 1. bubblewrap is the sandbox of programs.
RUN if ! command -v curl >/dev/null || ! command -v tini >/dev/null || ! command -v bwrap >/dev/null; then \
      apt-get update && apt-get install -y --no-install-recommends bubblewrap ca-certificates curl iproute2 tini && \
      rm -rf /var/lib/apt/lists/*; \
    fi && \
    useradd --system --uid 10001 --home-dir /data --shell /usr/sbin/nologin onrush && \
    install -d -o onrush -g onrush -m 0700 /data
# Capturing a backtrace takes a fifth of a call's CPU time. Panics still print one line.
ENV RUST_BACKTRACE=0
USER onrush
WORKDIR /data
# gateway, api, and between nodes: gRPC over TCP, gossip over UDP
EXPOSE 8080 7070 7071/tcp 7071/udp
# A private cluster speaks https, one with --insecure http. The node asks itself, so its certificate does not matter.
HEALTHCHECK --interval=2s --timeout=4s --start-period=30s --retries=15 \
  CMD curl -fs -o /dev/null http://127.0.0.1:8080/readyz || curl -fsSk -o /dev/null https://127.0.0.1:8080/readyz
STOPSIGNAL SIGTERM
# -s: reap also if another process is PID 1, as with `docker run --init`.
ENTRYPOINT ["/usr/bin/tini", "-s", "--", "/usr/local/bin/onrush"]
CMD ["--help"]

FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev g++ make pkg-config python3
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p onrush && python3 scripts/release/make_notices.py >THIRD-PARTY-NOTICES

FROM base AS runtime
COPY --from=build /src/target/release/onrush /usr/local/bin/onrush
COPY --from=build /src/LICENSE /src/THIRD-PARTY-NOTICES /usr/share/doc/onrush/
