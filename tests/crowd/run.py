"""Plays a crowd. `tickets` sends it through examples/tickets on three private nodes, while that is deployed twice and a
node is killed. In `draw`, it draws for prizes on both engines, while visitors leave and workers are taken away."""

import argparse
import asyncio
import collections
import contextlib
import gc
import json
import random
import resource
import shutil
import ssl
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from draw import play_draw
from gateways import Gateways
from node_process import NodeProcess, wait_until
from visitor import Visitor

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "tickets"
SEATS = 200

# Visitors arrive this much faster than they are admitted, so that a queue forms.
ARRIVAL_FACTOR = 1.5
RATE_WINDOW_SECONDS = 10
MAX_RATE_ERROR = 0.1
MAX_OVERTAKING_SECONDS = 5
MAX_LAG_SECONDS = 0.5

ENGINES = ["snapshot", "v8"]


class Site:
    """The example on a cluster."""

    def __init__(self, nodes: list[NodeProcess], folder: Path, rate: int) -> None:
        self.nodes = nodes
        self.folder = shutil.copytree(EXAMPLE, folder)
        self.script = "app.js"
        self.token = f"--token=@{nodes[0].directory / 'admin-token'}"
        self.replace("onrush.toml", "600/m", f"{rate}/s")

    def replace(self, file: str, old: str, new: str) -> None:
        path = self.folder / file
        path.write_text(path.read_text().replace(old, new))

    def has_three_voters(self) -> bool:
        status = json.loads(self.nodes[0].run("cluster", "status", "-o", "json", self.token))
        return len(status["groups"]) > 1 and all(len(group["voters"]) == 3 for group in status["groups"])

    def deploy(self, number: int) -> None:
        """Each release has another name for the page's script, as after a build."""
        script = f"app-{number}.js"
        (self.folder / "public/static" / self.script).rename(self.folder / "public/static" / script)
        self.replace("public/index.html", self.script, script)
        self.replace("src/index.ts", "const SEATS", f"globalThis.release = {number};\nconst SEATS")
        self.script = script
        self.nodes[1].run("up", "-f", str(self.folder), self.token)

    async def disturb(self, seconds: float) -> None:
        """The first node has formed the cluster, and so leads its groups."""
        for step in (lambda: self.deploy(2), self.nodes[0].kill, lambda: self.deploy(3)):
            await asyncio.sleep(seconds / 5)
            await asyncio.to_thread(step)


async def report_lag() -> None:
    """Late visitors are admitted late, so a busy machine fails the checks of rate and order by itself."""
    started = time.monotonic()
    while True:
        due = time.monotonic() + 0.1
        await asyncio.sleep(0.1)
        if (lag := time.monotonic() - due) > MAX_LAG_SECONDS:
            print(f"{due - started:4.0f} s: all visitors are {lag:.1f} s late; is the machine busy?", flush=True)


async def play_crowd(site: Site, arguments: argparse.Namespace) -> list[str]:
    tls = ssl.create_default_context(cafile=site.nodes[0].directory / "ca.pem")
    ports = [int(node.addresses["gateway"].rpartition(":")[2]) for node in site.nodes]
    pages = Gateways(ports, tls)
    calls = Gateways(ports, tls)
    faults: list[str] = []
    visitors = [Visitor(number, pages, calls, faults) for number in range(arguments.visitors)]
    viewers = visitors[:: max(1, arguments.visitors // arguments.viewers)]
    watching = dict.fromkeys(viewers)
    started = time.monotonic()

    async def visit(visitor: Visitor) -> None:
        await asyncio.sleep(started + visitor.number / (arguments.rate * ARRIVAL_FACTOR) - time.monotonic())
        await visitor.enter()
        if visitor in watching:
            watching[visitor] = asyncio.create_task(visitor.watch())
        # Three buyers for each seat, over the whole run.
        if random.random() < 3 * SEATS / len(visitors):
            await visitor.buy(random.randint(1, SEATS))
        if visitor.number % 1000 == 0:
            print(f"{time.monotonic() - started:4.0f} s: visitor {visitor.number} has entered", flush=True)

    lag_reports = asyncio.create_task(report_lag())
    await asyncio.gather(site.disturb(len(visitors) / arguments.rate), *map(visit, visitors))
    lag_reports.cancel()
    buyers = collections.Counter(visitor.seat for visitor in visitors if visitor.seat)
    sold = set((await visitors[-1].request("GET /api/seats")).json()["sold"])
    faults += [f"seat {seat} was sold {count} times" for seat, count in buyers.items() if count > 1]
    faults += [f"seat {seat} is sold for only one of its buyer and the store" for seat in sold ^ set(buyers)]

    deadline = time.monotonic() + 60
    while (behind := sum(viewer.seen_sold != sold for viewer in viewers)) and time.monotonic() < deadline:
        await asyncio.sleep(0.5)
    print(f"{len(sold)} seats sold; {len(viewers) - behind} of {len(viewers)} viewers have the right count")
    faults += [f"{behind} viewers have a wrong count"] if behind else []
    return faults + check_admissions(visitors, arguments.rate)


def check_admissions(visitors: list[Visitor], rate: int) -> list[str]:
    by_admission = sorted(visitors, key=lambda visitor: visitor.admitted)
    first = by_admission[0].admitted
    windows = collections.Counter(int((visitor.admitted - first) // RATE_WINDOW_SECONDS) for visitor in visitors)
    # The first window includes the burst of an empty queue, and the last one is not full.
    rates = [windows[number] / RATE_WINDOW_SECONDS for number in range(1, max(windows))]

    overtaking = 0.0
    earliest_waiting = float("inf")
    for visitor in reversed(by_admission):
        earliest_waiting = min(earliest_waiting, visitor.arrived)
        overtaking = max(overtaking, visitor.arrived - earliest_waiting)
    print(f"admissions per second, for {rate}: {rates}; a visitor overtook others by at most {overtaking:.1f} s")

    faults = [f"{seen} admissions per second" for seen in rates if abs(seen / rate - 1) > MAX_RATE_ERROR]
    if not rates:
        faults.append("the run is too short to measure the rate")
    if overtaking > MAX_OVERTAKING_SECONDS:
        faults.append(f"the order is wrong by {overtaking:.1f} s")
    return faults


def play_tickets(arguments: argparse.Namespace) -> list[str]:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nodes = [stack.enter_context(NodeProcess(arguments.binary.resolve(), work / name)) for name in "abc"]
        nodes[0].start()
        for node in nodes[1:]:
            node.start("--seed", nodes[0].addresses["peer"], f"--join-token=@{work}/a/join-token")
        site = Site(nodes, work / "tickets", arguments.rate)
        site.deploy(1)
        # The group of the keys is formed by its first write.
        nodes[0].run("kv", "set", "opened", "1", site.token)
        wait_until(site.has_three_voters, "three voters in each group")
        # A collection would pause all visitors together.
        gc.disable()
        stack.callback(gc.enable)
        return asyncio.run(play_crowd(site, arguments))


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x chaos crowd", description=__doc__)
    parser.add_argument("scenario", nargs="?", choices=["tickets", "draw"], help="default: both")
    parser.add_argument("--binary", type=Path, required=True, help="the onrush to check")
    parser.add_argument("--visitors", type=int, default=20_000, help="default: 20000")
    tickets = parser.add_argument_group("tickets")
    tickets.add_argument("--viewers", type=int, default=4_000, help="visitors who keep watching (default: 4000)")
    tickets.add_argument("--rate", type=int, default=100, help="admissions per second (default: 100)")
    draw = parser.add_argument_group("draw")
    draw.add_argument("--prizes", type=int, help="default: one for 20 visitors")
    draw.add_argument("--arrivals", type=int, default=200, help="visitors per second (default: 200)")
    draw.add_argument("--engine", choices=ENGINES, help="default: both")
    arguments = parser.parse_args()
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    faults = []
    if arguments.scenario != "draw":
        faults += play_tickets(arguments)
    if arguments.scenario != "tickets":
        prizes = arguments.prizes or max(1, arguments.visitors // 20)
        for engine in [arguments.engine] if arguments.engine else ENGINES:
            faults += play_draw(arguments.binary.resolve(), engine, arguments.visitors, prizes, arguments.arrivals)
    for fault, count in collections.Counter(faults).most_common(20):
        print(f"FAULT: {fault} ({count} times)")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
