"""A rolling upgrade of three nodes whose stores are full, under writes: `./x chaos full-stores OLD_BINARY [BINARY]`."""

import json
import os
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "bench/bursts"))
from cluster import Node, wait_until
from stores import CALLS, FUNCTION, KEYS, Workload, cluster_with_keys, wait_for_equal_replicas

NAMESPACES = ["default", "n1", "n2", "n3"]
# The quota of a namespace in memory, for entries of 176 bytes. Four namespaces fill the cluster.
KEYS_PER_NAMESPACE = (64 << 20) // 176
# Long names reach the quota sooner.
OBJECTS = Workload("objects", "api", "PUT", f"/v1/objects/pictures/{'long-name-' * 99}*", 0, 1)
SAMPLE_DISTANCE = 500
WRITES_PER_STEP = 200

Entries = dict[str, Any]


def send(node: Node, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
    """The status is 0 if there was no response."""
    request = urllib.request.Request(node.url(path, "api"), body, method=method)
    try:
        with urllib.request.urlopen(request, timeout=15) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()
    except (OSError, HTTPException):
        return 0, b""


def read(node: Node, path: str) -> bytes:
    status, body = send(node, "GET", path)
    if status != 200:
        raise RuntimeError(f"GET {path}: {status} {body!r}")
    return body


def list_all(node: Node, path: str, kind: str, name: str) -> Entries:
    entries: Entries = {}
    after = ""
    while page := json.loads(read(node, f"{path}?limit=1000{after}"))[kind]:
        entries |= {f"{path}/{entry[name]}": json.dumps(entry, sort_keys=True) for entry in page}
        after = f"&after={page[-1][name]}"
    return entries


def list_stores(node: Node) -> Entries:
    """What the API says about each key, object and call, by its path."""
    entries = list_all(node, "/v1/objects/pictures", "objects", "key") | list_all(node, "/v1/calls", "calls", "id")
    for namespace in NAMESPACES:
        entries |= list_all(node, f"/v1/keys/votes.{namespace}", "keys", "key")
    return entries


def fill(node: Node, workload: Workload, refusal: int) -> None:
    def write() -> int:
        path = "/v1/calls?function=job" if workload is CALLS else workload.path.replace("*", os.urandom(6).hex())
        return send(node, workload.method, path, os.urandom(workload.body_bytes))[0]

    while (status := write()) != refusal:
        if status >= 400:
            raise RuntimeError(f"{workload.group}: unexpected status {status}")
        subprocess.run(workload.command(node, 5, connections=64), stdout=subprocess.DEVNULL, check=True)
    print(f"{workload.group} are full at {workload.count(node):.0f}")


@dataclass
class Writer:
    """Deletes old keys and calls, and writes new ones into their space."""

    nodes: list[Node]
    old_keys: list[str]
    old_calls: list[str]
    deleted: set[str] = field(default_factory=set)
    maybe_deleted: set[str] = field(default_factory=set)
    values: dict[str, bytes] = field(default_factory=dict)
    calls: set[str] = field(default_factory=set)
    statuses: Counter[int] = field(default_factory=Counter)
    stop: threading.Event = field(default_factory=threading.Event)

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes | None:
        status, reply = send(self.nodes[self.statuses.total() % len(self.nodes)], method, path, body)
        self.statuses[status] += 1
        return reply if 200 <= status < 300 else None

    def run(self) -> None:
        for number, old in enumerate(zip(self.old_keys, self.old_calls, strict=False)):
            for path in old:
                (self.maybe_deleted if self.send("DELETE", path) is None else self.deleted).add(path)

            path, value = f"/v1/keys/votes.default/new{number:09}", os.urandom(100)
            if self.send("PUT", path, value) is not None:
                self.values[path] = value
            if reply := self.send("POST", "/v1/calls?function=job", os.urandom(256)):
                self.calls.add(f"/v1/calls/{json.loads(reply)['id']}")
            if self.stop.is_set():
                return

    def wait_for_writes(self) -> None:
        expected = len(self.values) + WRITES_PER_STEP
        wait_until(lambda: len(self.values) >= expected, "acknowledged writes")


def is_complete(node: Node) -> bool:
    try:
        status = node.status()
    except RuntimeError:
        return False
    return all(known["ready"] for known in status["nodes"]) and all(group["quorum"] for group in status["groups"])


def count_tables(node: Node) -> int:
    return sum(file.read_bytes().startswith(b"onrush table ") for file in node.directory.glob("groups/*/snapshot"))


def upgrade(nodes: list[Node], binary: Path, writer: Writer) -> None:
    for node in nodes:
        writer.wait_for_writes()
        node.stop()
        node.binary = binary
        node.start()
        wait_until(lambda: all(map(is_complete, nodes)), "all nodes to be ready")

    nodes[0].run("cluster", "upgrade", "--finalize")
    wait_until(lambda: any(nodes[0].directory.glob("groups/*/table-*")), "the conversion")
    for node in nodes:
        node.kill()
    print(f"killed with {sum(map(count_tables, nodes))} of 9 replicas converted")
    with ThreadPoolExecutor() as threads:
        list(threads.map(Node.start, nodes))
    wait_until(lambda: sum(map(count_tables, nodes)) == 9, "all tables")
    writer.wait_for_writes()


def find_losses(node: Node, before: Entries, writer: Writer) -> list[str]:
    after = list_stores(node)
    kept = before.keys() - writer.deleted - writer.maybe_deleted
    print(f"{len(kept)} old entries, {len(writer.deleted)} deletions, {len(writer.values)} values and ", end="")
    print(f"{len(writer.calls)} new calls; statuses of the writer: {dict(writer.statuses)}")
    return [
        *(f"{path} was {before[path]}, and is {after.get(path)}" for path in kept if after.get(path) != before[path]),
        *(f"{path} is back" for path in writer.deleted & after.keys()),
        *(f"{path} is lost" for path in writer.calls - after.keys()),
        *(f"{path} has another value" for path, value in writer.values.items() if read(node, path) != value),
    ]


def drain(nodes: list[Node]) -> None:
    waiting = len(list_all(nodes[0], "/v1/calls", "calls", "id"))

    def count_finished() -> float:
        return sum(node.metric('onrush_calls_ended_total{end="finished"}') for node in nodes)

    nodes[0].run("queue", "resume", "job")
    wait_until(lambda: count_finished() >= waiting, "the backlog", timeout_seconds=900)
    print(f"{waiting} calls have finished")


def main(old: Path, new: Path) -> int:
    with cluster_with_keys(old, 3, KEYS_PER_NAMESPACE, namespaces=NAMESPACES) as nodes:
        nodes[0].deploy_component("job", FUNCTION)
        nodes[0].run("queue", "pause", "job")
        for workload, refusal in [(KEYS, 413), (OBJECTS, 413), (CALLS, 429)]:
            fill(nodes[0], workload, refusal)

        before = list_stores(nodes[0])
        keys = [path for path in before if path.startswith("/v1/keys/")]
        values = {path: read(nodes[0], path) for path in keys[KEYS_PER_NAMESPACE::SAMPLE_DISTANCE]}
        writer = Writer(nodes, keys, [path for path in before if path.startswith("/v1/calls/")], values=values)
        with ThreadPoolExecutor() as threads:
            writes = threads.submit(writer.run)
            try:
                upgrade(nodes, new, writer)
            finally:
                writer.stop.set()
            writes.result()

        if losses := find_losses(nodes[1], before, writer):
            print(f"{len(losses)} losses, such as:", *losses[:10], sep="\n")
            return 1
        for workload in [KEYS, OBJECTS, CALLS]:
            wait_for_equal_replicas(nodes, workload)
            workload.rate(nodes[2], 2)
        drain(nodes)
    print("nothing was lost, and the stores take writes beyond their former quotas")
    return 0


if __name__ == "__main__":
    sys.exit(main(*(Path(argument).resolve() for argument in sys.argv[1:])))
