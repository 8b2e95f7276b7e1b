"""Calls that compute for 0.1 to 200 ms, in each runtime, and floods that run no code."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bystanders import HELLO, beside_flood, deploy_bystander, seconds_until_wanted, write_certificate, wrk_flood
from cluster import ALL_CORES, LOAD_CORE, Node, cluster
from components import WORK
from load import Figures, wrk
from node_process import wait_until

HERE = Path(__file__).parent
MILLIS = [0.1, 0.3, 1, 10, 200]
# Fewer than the connections that a gateway accepts with 20,000 open files.
MAX_TENFOLD_CLIENTS = 8_000
TENFOLD_SECONDS = 8

NODE_SERVER = """require("node:http").createServer((request, response) => {
  let sum = 0;
  for (let step = Number(request.url.split("=")[1]); step > 0; step--) sum = (sum * 31 + step) % 65521;
  response.end(String(sum));
}).listen(process.env.PORT);
"""

PYTHON_HANDLER = """def handler(event, context):
    total = 0
    for step in range(int(event["rawQueryString"].split("=")[1])):
        total = (total * 31 + step) % 65521
    return {"statusCode": 200, "body": str(total)}
"""


def deploy_package(node: Node, name: str, file: str, source: str, *flags: str) -> None:
    package = node.directory.with_name(f"package-{name}")
    package.mkdir()
    (package / file).write_text(source)
    node.run("deploy", name, "--process", str(package), *flags)


@contextmanager
def on_all_cores() -> Iterator[None]:
    os.sched_setaffinity(0, ALL_CORES)
    try:
        yield
    finally:
        os.sched_setaffinity(0, {LOAD_CORE})


def steps_per_milli(node: Node) -> float:
    """How many steps of its loop the function `work` takes in a millisecond."""

    def millis(steps: int) -> float:
        return 1000 / wrk(node.url(f"/function/work?us={steps}"), 1, 1)

    steps = 2000
    millis(steps)
    while millis(steps) < 1.5:
        steps *= 8
    # Once more, since components are compiled again after two seconds of work.
    wrk(node.url(f"/function/work?us={steps}"), 1, 3)
    return steps / (millis(steps) - millis(0))


def tenfold(url: str, capacity: float) -> tuple[int, int, int]:
    """The calls that are served, refused, and neither."""
    clients = min(MAX_TENFOLD_CLIENTS, round(capacity * 400))
    pause = clients / (10 * capacity) * 1000
    command = ["wrk", "-t1", f"-c{clients}", f"-d{TENFOLD_SECONDS}s", "--timeout", "60s"]
    command += ["-s", str(HERE / "tenfold.lua"), url, "--", str(pause)]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    served, refused, failed = map(int, re.findall(r"counts\s+(\d+)\s+(\d+)\s+(\d+)", output)[0])
    return served, refused, failed


def measure_cell(single: Node, pair: Node, path: str, millis: float) -> Figures:
    """Ratios are relative to the higher of one node's rates before and after the floods."""
    url = single.url(path)
    clients, seconds = (8, 5) if millis > 10 else (64, 2)
    full_since = time.monotonic()
    wrk(url, clients, 1)
    capacity = wrk(url, clients, seconds)
    figures = beside_flood(single, wrk_flood(url), full_since)
    counts = None
    if millis >= 1:
        # A server still computes the calls that the clients of the flood have abandoned.
        seconds_until_wanted(single, False, time.monotonic())
        counts = tenfold(url, capacity)
    wrk(url, 1, 1 if millis < 10 else 3)
    capacity = max(capacity, wrk(url, clients, seconds))
    if counts:
        figures["tenfold: answered, times the capacity"] = sum(counts) / TENFOLD_SECONDS / capacity
        figures["tenfold: goodput, %"] = counts[0] / TENFOLD_SECONDS / capacity * 100
        figures["tenfold: neither served nor refused"] = counts[2]

    idle_since = time.monotonic()
    with on_all_cores():
        wrk(pair.url(path), clients, 2)
        rate = max(wrk(pair.url(path), clients, seconds) for _ in range(1 if millis > 10 else 2))
    figures |= {"calls/s": capacity, "second node, times the rate": rate / capacity}
    return figures | {"none wanted after, s": seconds_until_wanted(single, False, idle_since)}


def measure_runtime(binary: Path, deploy: Callable[[Node], object]) -> Figures:
    with cluster(binary, 1) as [single], cluster(binary, 1) as [pair]:
        with Node(binary, pair.directory.with_name("n2"), "", LOAD_CORE) as second:
            second.start("--seed", pair.addresses["peer"])
            deploy_bystander(single)
            deploy(single)
            deploy(pair)
            speed = steps_per_milli(single)
            with on_all_cores():
                wrk(pair.url(f"/function/work?us={round(speed * 10)}"), 16, 4)
            seconds_until_wanted(single, False, time.monotonic())
            figures: Figures = {}
            for millis in MILLIS:
                cell = measure_cell(single, pair, f"/function/work?us={round(speed * millis)}", millis)
                figures |= {f"{millis:g} ms: {name}": figure for name, figure in cell.items()}
            return figures


def load_component(binary: Path) -> Figures:
    """A component that computes for 0.1 to 200 ms: a second node, bystanders, overload, `wanted_workers`."""
    return measure_runtime(binary, lambda node: node.deploy_component("work", WORK))


def load_script(binary: Path) -> Figures:
    """The same for a script."""
    return measure_runtime(binary, lambda node: node.run("deploy", str(HERE / "scripts/work.js")))


def load_server(binary: Path) -> Figures:
    """The same for a server on Node.js."""
    flags = ["--runtime", "nodejs", "--command", "node server.js"]
    return measure_runtime(binary, lambda node: deploy_package(node, "work", "server.js", NODE_SERVER, *flags))


def load_handler(binary: Path) -> Figures:
    """The same for a handler in Python."""
    flags = ["--runtime", "python", "--handler", "app.handler"]
    return measure_runtime(binary, lambda node: deploy_package(node, "work", "app.py", PYTHON_HANDLER, *flags))


def floods(binary: Path) -> Figures:
    """Bystanders and `wanted_workers` beside 2,000 connections with hellos, files of 16 KiB, or RSA handshakes."""

    def add_certificate(node: Node) -> None:
        node.flags = (*node.flags, *write_certificate(node.directory.parent))

    with cluster(binary, 1, prepare=add_certificate) as [node]:
        deploy_bystander(node)
        node.deploy_component("hello", HELLO)
        site = node.directory.with_name("site")
        (site / "public").mkdir(parents=True)
        (site / "public/photo.jpg").write_bytes(os.urandom(16 << 10))
        (site / "onrush.toml").write_text('[function.site]\nassets = "public"\n')
        node.run("up", "-f", str(site / "onrush.toml"))
        url = node.url("/healthz").replace("http://", "https://")
        commands = {
            "hellos": wrk_flood(node.url("/function/hello")),
            "files": wrk_flood(node.url("/function/site/photo.jpg")),
            "handshakes": ["hey", "-z", "60s", "-c", "2000", "-disable-keepalive", "-host", "localhost", url],
        }
        wait_until(lambda: node.metric("onrush_node_raft_term"), "the first election")
        figures: Figures = {}
        for flood, command in commands.items():
            results = beside_flood(node, command, time.monotonic())
            results["none wanted after, s"] = seconds_until_wanted(node, False, time.monotonic())
            figures |= {f"{flood}: {name}": figure for name, figure in results.items()}
        return figures
