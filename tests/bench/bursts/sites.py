"""What a deploy of a large site costs after a small change, beside the first deploy."""

import os
import random
import socket
import subprocess
import tempfile
import threading
import time
import urllib.request
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from cluster import ROOT, Node, cluster
from load import Figures
from node_process import environment

PAGES = 20_000
TURNS = 3
# Longer than a node trusts its last verification of an artifact, and than it delays a repair.
PAUSE_SECONDS = 11


@dataclass
class Cost:
    command_seconds: float
    node_seconds: float
    sent_bytes: int
    command_mib: float

    @property
    def seconds(self) -> float:
        return self.command_seconds + self.node_seconds


class CountingRelay:
    """Passes connections on to an address, and counts their bytes in both directions."""

    def __init__(self, target: str) -> None:
        host, port = target.rsplit(":", 1)
        self.target = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.sizes: list[int] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection(self.target)
            for ends in [(client, server), (server, client)]:
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 20):
                self.sizes.append(len(data))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)


class Site:
    """Pages of 10 kB, with passages of the manual."""

    def __init__(self, project: Path, nodes: list[Node]) -> None:
        self.project = project
        self.nodes = nodes
        self.relay = CountingRelay(nodes[0].address("api"))
        self.words = " ".join(page.read_text() for page in sorted((ROOT / "docs").rglob("*.md"))).split()
        self.random = random.Random(1)
        (project / "onrush.toml").write_text('[function.site]\nassets = "public"\n')
        for number in range(PAGES):
            self.write(f"{number // 100}/{number}")

    def file(self, page: str) -> Path:
        return self.project / "public" / f"{page}.html"

    def write(self, page: str) -> str:
        starts = [self.random.randrange(len(self.words) - 80) for _ in range(20)]
        self.file(page).parent.mkdir(parents=True, exist_ok=True)
        self.file(page).write_text("".join(f"<p>{' '.join(self.words[at : at + 80])}</p>\n" for at in starts))
        return page

    def node_seconds(self) -> float:
        """From the clocks of the nodes' processes, as `clock_getcpuclockid` names them."""
        return sum(time.clock_gettime(~node.pid() << 3 | 2) for node in self.nodes)

    def up(self, page: str = "0/0", cache: str = "cache") -> Cost:
        """Includes the first request for a page on each node, which loads the site's index there."""
        self.relay.sizes.clear()
        before = self.node_seconds()
        command = [str(self.nodes[0].binary), "up", "--api", self.relay.address, "-o", "json"]
        variables = environment(XDG_CACHE_HOME=str(self.project / cache))
        process = subprocess.Popen(command, cwd=self.project, env=variables, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        if status != 0:
            raise RuntimeError("onrush up failed")

        for node in self.nodes:
            with urllib.request.urlopen(node.url(f"/function/site/{page}")) as response:
                if response.read() != self.file(page).read_bytes():
                    raise RuntimeError(f"{node.name} serves another {page}")
        node_seconds = self.node_seconds() - before
        return Cost(usage.ru_utime + usage.ru_stime, node_seconds, sum(self.relay.sizes), usage.ru_maxrss / 1024)


def site_change(binary: Path) -> Figures:
    """`up` of 20,000 pages on three nodes after one has changed, beside the first `up`."""
    with tempfile.TemporaryDirectory() as project, cluster(binary, 3) as nodes:
        site = Site(Path(project), nodes)
        first = site.up()
        costs: dict[str, list[Cost]] = {"unchanged": [], "changed": [], "added": [], "removed": []}
        for turn in range(TURNS):
            folder = 50 * (turn + 1)
            time.sleep(PAUSE_SECONDS)
            costs["changed"].append(site.up(site.write(f"{folder}/{folder}50")))
            costs["unchanged"].append(site.up())
            costs["added"].append(site.up(site.write(f"{folder + 10}/{folder + 10}50-new")))
            site.file(f"{folder + 20}/{folder + 20}50").unlink()
            costs["removed"].append(site.up())
        costs["changed, without a cache"] = [site.up(site.write("99/9950"), cache="empty")]

    figures = {
        "first: command, s": first.command_seconds,
        "first: nodes, s": first.node_seconds,
        "first: MB": first.sent_bytes / 1e6,
        "first: memory of the command, MiB": first.command_mib,
    }
    for name, turns in costs.items():
        figures[f"{name}: command, s"] = median(cost.command_seconds for cost in turns)
        figures[f"{name}: share of the time"] = median(cost.seconds for cost in turns) / first.seconds
        figures[f"{name}: % of the bytes, at most"] = 100 * max(cost.sent_bytes for cost in turns) / first.sent_bytes
    return figures
