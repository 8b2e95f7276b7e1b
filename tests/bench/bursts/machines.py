"""Cases with machines that join a private cluster: the time to a new worker's first call, and the cost of idle nodes.

The nodes are not pinned to a core.
"""

import json
import os
import ssl
import statistics
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from cluster import ROOT, NodeProcess, wait_until
from javascript import HELLO, processor_seconds
from load import Figures

FUNCTIONS = 200
DISTINCT_COMPONENTS = 40
SCRIPTS = 10
TURNS = 5
IDLE_SECONDS = 30
ALL_CORES = ("taskset", "-c", ",".join(map(str, os.sched_getaffinity(0))))
# With the default intervals, 200 idle nodes need more than two cores.
LONG_INTERVALS = """
[tune.consensus]
heartbeat = "2s"
election-min = "8s"
election-max = "16s"
[tune.cluster]
interval = "10s"
[tune.clock]
interval = "20s"
"""


class PrivateCluster:
    def __init__(self, seed: NodeProcess) -> None:
        self.voters = [seed]
        self.seed = seed
        self.tls = ssl.create_default_context(cafile=seed.directory / "ca.pem")
        self.join_token = self.run("token", "create", "--join", "1000").strip()

    def run(self, *arguments: str) -> str:
        return self.seed.run(*arguments, f"--token=@{self.seed.directory / 'admin-token'}")

    def nodes(self) -> Any:
        return json.loads(self.run("cluster", "status", "-o", "json"))["nodes"]

    def new_node(self, name: str, *flags: str) -> NodeProcess:
        """A node that has not started yet."""
        joining = ("--seed", self.seed.addresses["peer"], f"--join-token={self.join_token}")
        directory = self.seed.directory.with_name(name)
        return NodeProcess(self.seed.binary, directory, *self.seed.flags, *joining, *flags, wrapper=ALL_CORES)

    def call(self, gateway: NodeProcess, function: str) -> str:
        """Returns the name of the node that has run the call."""
        url = f"https://{gateway.addresses['gateway'].removeprefix('https://')}/function/{function}"
        token = (self.seed.directory / "admin-token").read_text().strip()
        request = urllib.request.Request(url, headers={"authorization": f"Bearer {token}"})
        with urllib.request.urlopen(request, context=self.tls) as response:
            return str(response.headers["x-onrush-node"])


@contextmanager
def three_voters(binary: Path, settings: str = "") -> Iterator[PrivateCluster]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        file = Path(directory, "settings.toml")
        file.write_text(settings)
        seed = stack.enter_context(NodeProcess(binary, Path(directory, "n1"), f"--config={file}", wrapper=ALL_CORES))
        seed.start()
        cluster = PrivateCluster(seed)
        for name in ["n2", "n3"]:
            cluster.voters.append(stack.enter_context(cluster.new_node(name)))
            cluster.voters[-1].start()
        wait_until(lambda: sum(node["voter"] for node in cluster.nodes()) == 3, "the voters")
        yield cluster


def deploy_functions(cluster: PrivateCluster) -> None:
    """Scripts named s0, s1 and so on, and components named c0, c1 and so on."""
    for number in range(SCRIPTS):
        source = cluster.seed.directory.with_name(f"s{number}.ts")
        source.write_text(HELLO.format(mark=number))
        cluster.run("deploy", str(source))

    component = (ROOT / "examples/prebuilt/hello.wasm").read_bytes()
    file = cluster.seed.directory.with_name("component.wasm")
    for number in range(FUNCTIONS - SCRIPTS):
        # A custom section named "n" changes the digest.
        file.write_bytes(component + bytes([0, 3, 1, ord("n"), number % DISTINCT_COMPONENTS]))
        cluster.run("deploy", f"c{number}", "--wasm", str(file))


def seconds_to_first_call(cluster: PrivateCluster, name: str, function: str) -> float:
    with cluster.new_node(name, "--ephemeral") as worker:
        started = time.monotonic()
        worker.start()
        wait_until(lambda: cluster.call(worker, function) == name, f"a call on {name}")
        return time.monotonic() - started


def new_worker(binary: Path) -> Figures:
    """From the start of an ephemeral worker with an empty disk to its first call, with 200 functions deployed."""
    figures: Figures = {}
    with three_voters(binary) as cluster:
        deploy_functions(cluster)
        for kind, function in [("component", "c0"), ("script", "s0")]:
            for _ in range(50):
                cluster.call(cluster.seed, function)
            turns = [seconds_to_first_call(cluster, f"{kind}{turn}", function) for turn in range(TURNS)]
            figures |= {f"{kind}, s": statistics.median(turns), f"{kind}, slowest, s": max(turns)}
    return figures


def private_mebibytes(node: NodeProcess) -> float:
    """Without the binary, which all nodes of a machine share."""
    status = dict(line.split(":", 1) for line in Path(f"/proc/{node.pid()}/status").read_text().splitlines())
    return int(status["RssAnon"].split()[0]) / 1024


def loopback_bytes() -> int:
    return int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())


def idle_nodes(binary: Path, count: int = 30, settings: str = "") -> Figures:
    """Three voters and 27 ephemeral workers without calls. The traffic is all that crosses loopback."""
    with three_voters(binary, settings) as cluster, ExitStack() as stack:
        workers = [stack.enter_context(cluster.new_node(f"w{number}", "--ephemeral")) for number in range(count - 3)]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(NodeProcess.start, workers))
        wait_until(lambda: sum(node["ready"] for node in cluster.nodes()) == count, "all nodes")

        nodes = [*cluster.voters, *workers]
        before = [processor_seconds(node.pid()) for node in nodes]
        sent = loopback_bytes()
        time.sleep(IDLE_SECONDS)
        sent = loopback_bytes() - sent
        used = [processor_seconds(node.pid()) - seconds for node, seconds in zip(nodes, before, strict=True)]
        return {
            "ready nodes afterwards": sum(node["ready"] for node in cluster.nodes()),
            "worker, % of a core": statistics.median(used[3:]) / IDLE_SECONDS * 100,
            "busiest voter, % of a core": max(used[:3]) / IDLE_SECONDS * 100,
            "worker, MiB": statistics.median(map(private_mebibytes, workers)),
            "largest voter, MiB": max(map(private_mebibytes, cluster.voters)),
            "traffic per node, kB/s": sent / count / IDLE_SECONDS / 1000,
        }


def many_idle_nodes(binary: Path) -> Figures:
    """The same with 200 nodes, whose heartbeats, gossip and clock checks have 20 times the default interval."""
    return idle_nodes(binary, 200, LONG_INTERVALS)
