"""What others feel of a flood: another tenant, a health check, a writer of keys, the leader and an autoscaler."""

import http.client
import json
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import Node
from load import Figures

HELLO = "examples/prebuilt/hello-lean.wasm"
FLOOD_SECONDS = 9
# Until then, the flood is still connecting.
SETTLE_SECONDS = 3
REQUESTS = {
    "hello": ("gateway", "GET", "/function/hello.quiet"),
    "/readyz": ("api", "GET", "/readyz"),
    "write": ("api", "PUT", "/v1/keys/bench/key"),
}


def deploy_bystander(node: Node) -> None:
    node.deploy_component("hello", HELLO, "-n", "quiet")


def sample_latencies(node: Node, name: str, delay: float, seconds: float) -> list[float]:
    """Milliseconds, sorted. The connection is opened before the delay."""
    listener, method, path = REQUESTS[name]
    connection = http.client.HTTPConnection(node.address(listener), timeout=30)
    latencies = []
    start = time.monotonic() + delay
    while (sent := time.monotonic()) < start + seconds:
        connection.request(method, path, b"1" if method == "PUT" else None)
        response = connection.getresponse()
        body = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{name} got {response.status}: {body!r}")
        if sent >= start:
            latencies.append((time.monotonic() - sent) * 1000)
        time.sleep(0.02)
    connection.close()
    return sorted(latencies) or [float("inf")]


def wanted_workers(node: Node) -> int:
    with urllib.request.urlopen(node.url("/v1/stats", "api")) as response:
        return int(json.load(response)["wanted_workers"])


def seconds_until_wanted(node: Node, is_wanted: bool, since: float) -> float:
    """Infinite after half a minute."""
    while bool(wanted_workers(node)) != is_wanted:
        if time.monotonic() > since + 30:
            return float("inf")
        time.sleep(0.25)
    return time.monotonic() - since


def beside_flood(node: Node, flood: list[str], full_since: float) -> Figures:
    """Runs the flood's command until a worker is wanted, and for `FLOOD_SECONDS` at least."""
    term = node.metric("onrush_node_raft_term")
    with ThreadPoolExecutor() as threads, subprocess.Popen(flood, stdout=subprocess.DEVNULL) as process:
        try:
            seconds = FLOOD_SECONDS - SETTLE_SECONDS
            samples = {name: threads.submit(sample_latencies, node, name, SETTLE_SECONDS, seconds) for name in REQUESTS}
            figures = {"wanted after, s": seconds_until_wanted(node, True, full_since)}
            for name, sample in samples.items():
                latencies = sample.result()
                figures[f"{name} p99, ms"] = latencies[len(latencies) * 99 // 100]
        finally:
            process.kill()
    return figures | {"elections": node.metric("onrush_node_raft_term") - term}


def wrk_flood(url: str) -> list[str]:
    return ["wrk", "-t1", "-c2000", "-d60s", "--timeout", "60s", url]


def write_certificate(folder: Path) -> list[str]:
    """Returns the flags of a node that presents it."""
    key, certificate = str(folder / "key.pem"), str(folder / "certificate.pem")
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
    command += ["-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate]
    subprocess.run(command, capture_output=True, check=True)
    return ["--tls-cert", certificate, "--tls-key", key]
