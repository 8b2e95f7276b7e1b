"""Cases with stores that outgrow memory. The nodes and the load share all cores, since filling takes long."""

import itertools
import os
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from cluster import ALL_CORES, Node, cluster, wait_until
from load import Figures

MILLION = 1_000_000
CONNECTIONS = 256
FUNCTION = "tests/guests/prebuilt/hello-lean.wasm"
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


def group_status(node: Node, workload: Workload) -> dict[str, object]:
    return next((group for group in node.status()["groups"] if group["name"] == workload.group), {})


def wait_for_equal_replicas(nodes: list[Node], workload: Workload) -> None:
    checksum = f'onrush_store_checksum{{group="{workload.group}"}}'
    wait_until(lambda: len({node.metric(checksum) for node in nodes}) == 1, "equal checksums", timeout_seconds=600)


def change_leader(nodes: list[Node], workload: Workload) -> float:
    leader = next(node for node in nodes if node.name == group_status(nodes[0], workload)["leader"])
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
                lambda: new.name in str(group_status(nodes[0], workload).get("voters")),
                "the new voter",
                lambda: nodes[0].run("node", "drain", old.name, "--no-wait"),
            )
        finally:
            writes.terminate()
    nodes[0].run("node", "remove", old.name)
    nodes.remove(old)
    old.kill()
    return seconds


def back_up_and_restore(source: Node, workload: Workload) -> Figures:
    file = source.directory.with_name("backup.onrush")
    backup_seconds = seconds_until(lambda: True, "a backup", lambda: source.run("backup", str(file)))

    with Node(source.binary, source.directory.with_name(f"restored-{next(SEEDS)}"), "", None) as restored:
        command = [str(source.binary), "restore", str(file), "--insecure", "--name", restored.name, "--data-dir"]
        started = time.monotonic()
        with subprocess.Popen([*command, str(restored.directory)], stdout=subprocess.DEVNULL) as process:
            _, status, usage = os.wait4(process.pid, 0)
        restore_seconds = time.monotonic() - started
        file.unlink()
        if status != 0:
            raise RuntimeError("the restore failed")

        # A restored call has a marker in place of its waiting row.
        restored.start()
        wait_until(lambda: workload.count(restored) == workload.count(source), "all entries of the backup")
    return {"backup, s": backup_seconds, "restore, s": restore_seconds, "restore, peak MiB": usage.ru_maxrss / 1024}


def measure_size(nodes: list[Node], workload: Workload, count: int) -> Figures:
    while (missing := count - workload.count(nodes[0])) > 0:
        rate = workload.rate(nodes[0], 30 if missing > MILLION else 5)
        print(f"bursts: {count - missing:.0f} {workload.group}, {rate:.0f} per second", file=sys.stderr)

    figures = {"writes/s": workload.rate(nodes[0], 10), "peak MiB of a voter, while filling": peak_mib(nodes)}
    figures["change of leader, s"] = change_leader(nodes, workload)
    figures["restart, s"] = restart(nodes, workload)
    figures["new voter under writes, s"] = replace_voter(nodes, workload)
    wait_for_equal_replicas(nodes, workload)
    figures |= back_up_and_restore(nodes[0], workload)
    figures["peak MiB of a voter, afterwards"] = peak_mib(nodes)
    print(f"bursts: {figures}", file=sys.stderr)
    return {f"{count // MILLION} million: {name}": figure for name, figure in figures.items()}


def drain(nodes: list[Node]) -> Figures:
    total = CALLS.count(nodes[0])
    nodes[0].run("queue", "resume", "job")

    def wait_for_part(part: float) -> float:
        while sum(node.metric("onrush_calls_ended_total") for node in nodes) < total * part:
            time.sleep(0.5)
        return time.monotonic()

    # The count includes a few other rows.
    start, first_tenth, last_tenth, end = (wait_for_part(part) for part in [0, 0.1, 0.899, 0.999])
    return {
        "drain of the first tenth, calls/s": total / 10 / (first_tenth - start),
        "drain of the last tenth, calls/s": total / 10 / (end - last_tenth),
        "peak MiB of a voter, while draining": peak_mib(nodes),
    }


@contextmanager
def unpinned_cluster(binary: Path) -> Iterator[list[Node]]:
    pinned = os.sched_getaffinity(0)
    os.sched_setaffinity(0, ALL_CORES)
    try:
        with cluster(binary, 3, core=None) as nodes:
            yield nodes
    finally:
        os.sched_setaffinity(0, pinned)


def many_keys(binary: Path) -> Figures:
    """One and ten million random keys of 100 bytes on three nodes: memory, restarts, a new voter, a backup."""
    with unpinned_cluster(binary) as nodes:
        return measure_size(nodes, KEYS, MILLION) | measure_size(nodes, KEYS, 10 * MILLION)


def many_calls(binary: Path) -> Figures:
    """The same with waiting calls of 256 bytes, which then drain."""
    with unpinned_cluster(binary) as nodes:
        nodes[0].deploy_component("job", FUNCTION)
        nodes[0].run("queue", "pause", "job")
        return measure_size(nodes, CALLS, MILLION) | measure_size(nodes, CALLS, 10 * MILLION) | drain(nodes)
