"""Cases with stores that outgrow memory. The nodes and the load share all cores."""

import itertools
import os
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import ALL_CORES, Node, cluster, wait_until
from key_backup import add_keys
from load import Figures

MILLION = 1_000_000
CONNECTIONS = 256
FUNCTION = "examples/prebuilt/hello-lean.wasm"
SEEDS = itertools.count(1)


@dataclass(frozen=True)
class Workload:
    group: str
    listener: str
    method: str
    path: str
    body_bytes: int
    # Calls have three rows each.
    rows: int

    def command(self, node: Node, seconds: int, connections: int = CONNECTIONS) -> list[str]:
        script = str(Path(__file__).with_name("writes.lua"))
        load = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "--timeout", "10s", "-s", script]
        arguments = [self.method, str(self.body_bytes), str(next(SEEDS))]
        return [*load, node.url(self.path, self.listener), "--", *arguments]

    def rate(self, node: Node, seconds: int) -> float:
        output = subprocess.run(self.command(node, seconds), capture_output=True, text=True, check=True).stdout
        if "Non-2xx" in output:
            raise RuntimeError(f"writes were refused:\n{output}")
        return float(output.split("Requests/sec:")[1].split()[0])

    def count(self, node: Node) -> float:
        return node.metric(f'onrush_store_keys{{group="{self.group}"}}') / self.rows

    def write_once(self, node: Node) -> bool:
        url = node.url(self.path.replace("*", "probe"), self.listener)
        with suppress(OSError), urllib.request.urlopen(urllib.request.Request(url, b"1", method=self.method), None, 10):
            return True
        return False


KEYS = Workload("keys", "api", "PUT", "/v1/keys/votes/*", 100, 1)
CALLS = Workload("calls", "gateway", "POST", "/async-function/job", 256, 3)


def seconds_until(condition: Callable[[], object], what: str, start: Callable[[], object]) -> float:
    started = time.monotonic()
    start()
    wait_until(condition, what, timeout_seconds=1_800)
    return time.monotonic() - started


def peak_mib(nodes: list[Node]) -> float:
    statuses = (Path(f"/proc/{node.pid()}/status").read_text() for node in nodes)
    return max(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) / 1024


def group_status(node: Node, workload: Workload) -> dict[str, Any]:
    return next((group for group in node.status()["groups"] if group["name"] == workload.group), {})


def node_id(node: Node) -> int:
    return int(next(known["id"] for known in node.status()["nodes"] if known["name"] == node.name))


def wait_for_equal_replicas(nodes: list[Node], workload: Workload) -> None:
    checksum = f'onrush_store_checksum{{group="{workload.group}"}}'
    wait_until(lambda: len({node.metric(checksum) for node in nodes}) == 1, "equal checksums", timeout_seconds=600)


def change_leader(nodes: list[Node], workload: Workload) -> float:
    leader = next(node for node in nodes if node_id(node) == group_status(nodes[0], workload)["leader"])
    other = next(node for node in nodes if node is not leader)
    seconds = seconds_until(lambda: workload.write_once(other), "a write", leader.kill)
    leader.start()
    return seconds


def restart(nodes: list[Node], workload: Workload) -> float:
    def start_all() -> None:
        threads = [threading.Thread(target=node.start) for node in nodes]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    for node in nodes:
        node.kill()
    return seconds_until(lambda: workload.write_once(nodes[0]), "a write", start_all)


def replace_voter(nodes: list[Node], workload: Workload) -> float:
    """The time until a new node votes in place of the last one, under writes. Changes `nodes`."""
    old = nodes[-1]
    new = Node(old.binary, old.directory.with_name(f"{old.name}-next"), "", None)
    with subprocess.Popen(workload.command(nodes[0], 1_800, connections=16), stdout=subprocess.DEVNULL) as writes:
        try:
            nodes.append(new)
            new.start("--seed", nodes[0].addresses["peer"])
            seconds = seconds_until(
                lambda: node_id(new) in group_status(nodes[0], workload).get("voters", []),
                "the new voter",
                lambda: nodes[0].run("node", "drain", old.name, "--no-wait"),
            )
        finally:
            writes.terminate()
    nodes[0].run("node", "remove", old.name)
    nodes.remove(old)
    old.kill()
    return seconds


def restore(file: Path, node: Node) -> Figures:
    command = [str(node.binary), "restore", str(file), "--insecure", "--name", node.name]
    started = time.monotonic()
    with subprocess.Popen([*command, "--data-dir", str(node.directory)], stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise RuntimeError("the restore failed")
    file.unlink()
    return {"restore, s": time.monotonic() - started, "restore, peak MiB": usage.ru_maxrss / 1024}


def back_up_and_restore(source: Node, workload: Workload) -> Figures:
    file = source.directory.with_name("backup.onrush")
    figures = {"backup, s": seconds_until(file.is_file, "a backup", lambda: source.run("backup", str(file)))}
    with Node(source.binary, source.directory.with_name(f"restored-{next(SEEDS)}"), "", None) as restored:
        figures |= restore(file, restored)
        restored.start()
        # A restored call has a marker in place of its waiting row, and so another checksum.
        metric = f'onrush_store_{"checksum" if workload is KEYS else "keys"}{{group="{workload.group}"}}'
        wait_until(lambda: restored.metric(metric) == source.metric(metric), "all entries of the backup")
    return figures


def measure(nodes: list[Node], workload: Workload) -> Figures:
    millions = workload.count(nodes[0]) / MILLION
    figures = {"writes/s": workload.rate(nodes[0], 20), "peak MiB of a voter, under writes": peak_mib(nodes)}
    figures["change of leader, s"] = change_leader(nodes, workload)
    figures["restart, s"] = restart(nodes, workload)
    figures["new voter under writes, s"] = replace_voter(nodes, workload)
    wait_for_equal_replicas(nodes, workload)
    figures |= back_up_and_restore(nodes[0], workload)
    figures["peak MiB of a voter, afterwards"] = peak_mib(nodes)
    print(f"bursts: {figures}", file=sys.stderr)
    return {f"{millions:.0f} million: {name}": figure for name, figure in figures.items()}


def accept_calls(nodes: list[Node], count: int) -> None:
    while (missing := count - CALLS.count(nodes[0])) > 0:
        rate = CALLS.rate(nodes[0], 30 if missing > MILLION else 5)
        print(f"bursts: {count - missing:.0f} calls wait, and {rate:.0f} are accepted per second", file=sys.stderr)


def measure_drain(nodes: list[Node]) -> Figures:
    total = CALLS.count(nodes[0])
    nodes[0].run("queue", "resume", "job")

    figures: Figures = {}
    ended = 0.0
    for tenth in range(1, 11):
        before, started = ended, time.monotonic()
        # The count includes a few other rows.
        while ended < total * 0.0999 * tenth:
            time.sleep(0.5)
            ended = sum(node.metric("onrush_calls_ended_total") for node in nodes)
        rate = (ended - before) / (time.monotonic() - started)
        print(f"bursts: {ended:.0f} calls have ended, {rate:.0f} per second", file=sys.stderr)
        figures[f"drain of tenth {tenth}, calls/s"] = rate
    return figures | {"peak MiB of a voter, while draining": peak_mib(nodes)}


@contextmanager
def all_cores() -> Iterator[None]:
    pinned = os.sched_getaffinity(0)
    os.sched_setaffinity(0, ALL_CORES)
    try:
        yield
    finally:
        os.sched_setaffinity(0, pinned)


@contextmanager
def cluster_with_keys(
    binary: Path, size: int, count: int, core: int | None = None, namespaces: Sequence[str] = ("default",)
) -> Iterator[list[Node]]:
    """Each namespace has `count` keys in its store `votes`."""
    total = count * len(namespaces)

    def restore_keys(node: Node) -> None:
        file = node.directory.with_name("keys.onrush")
        with cluster(binary, 1) as [empty]:
            empty.run("backup", str(file))
        for namespace in namespaces:
            add_keys(file, "votes", count, namespace)
        print(f"bursts: {total} keys, {restore(file, node)}", file=sys.stderr)

    with cluster(binary, size, core=core, prepare=restore_keys) as nodes:
        wait_until(lambda: all(KEYS.count(node) == total for node in nodes), "the replicas", timeout_seconds=1_800)
        wait_until(lambda: len(group_status(nodes[0], KEYS)["voters"]) == size, "their votes")
        yield nodes


def many_keys(binary: Path) -> Figures:
    """One and ten million keys of 100 bytes on three nodes, and random writes: memory, restarts, copies."""
    figures: Figures = {}
    for count in [MILLION, 10 * MILLION]:
        with all_cores(), cluster_with_keys(binary, 3, count) as nodes:
            figures |= measure(nodes, KEYS)
    return figures


def most_keys(binary: Path) -> Figures:
    """A hundred million keys in two namespaces on one node. Needs a disk of 150 GB, with 40 GB free."""
    with all_cores(), cluster_with_keys(binary, 1, 50 * MILLION, namespaces=["default", "other"]) as nodes:
        figures = {"writes/s": KEYS.rate(nodes[0], 20), "peak MiB, under writes": peak_mib(nodes)}
        return figures | {"restart, s": restart(nodes, KEYS)}


@contextmanager
def cluster_with_paused_queue(binary: Path) -> Iterator[list[Node]]:
    with all_cores(), cluster(binary, 3, core=None) as nodes:
        nodes[0].deploy_component("job", FUNCTION)
        nodes[0].run("queue", "pause", "job")
        yield nodes


def many_calls(binary: Path) -> Figures:
    """As many-keys, with waiting calls of 256 bytes."""
    figures: Figures = {}
    with cluster_with_paused_queue(binary) as nodes:
        for count in [MILLION, 10 * MILLION]:
            accept_calls(nodes, count)
            figures |= measure(nodes, CALLS)
    return figures


def drain(binary: Path, count: int = MILLION) -> Figures:
    """The rate in each tenth of a backlog of a million calls."""
    with cluster_with_paused_queue(binary) as nodes:
        accept_calls(nodes, count)
        return measure_drain(nodes)


def long_drain(binary: Path) -> Figures:
    """The same with ten million. Takes an hour."""
    return drain(binary, 10 * MILLION)
