"""Writes keys, and remembers what was acknowledged."""

import hashlib
import itertools
import os
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from node_process import wait_until
from small_cluster import SmallNode, expect, request

LARGE_BYTES = 512 << 10


class KeyLedger:
    def __init__(self, nodes: list[SmallNode]) -> None:
        self.nodes = nodes
        self.serials = itertools.count()
        # By store and key, the digest of the value; None after a deletion.
        self.acknowledged: dict[str, bytes | None] = {}

    def record(self, key: str, value: bytes | None) -> None:
        self.acknowledged[key] = None if value is None else hashlib.sha256(value).digest()

    def try_write(self, key: str, value: bytes | None) -> bool:
        """Through each node in turn. None deletes."""
        node = self.nodes[next(self.serials) % len(self.nodes)]
        status, _ = request(node.api, "DELETE" if value is None else "PUT", f"/v1/keys/{key}", value)
        is_written = status == 204 or (value is None and status == 404)
        if is_written:
            self.record(key, value)
        return is_written

    def write(self, key: str, value: bytes | None) -> None:
        wait_until(lambda: self.try_write(key, value), f"a write of {key}")

    def add_small_key(self) -> None:
        self.try_write(f"small/{next(self.serials)}", os.urandom(100))

    def write_large_keys(self, numbers: Iterable[int]) -> None:
        """The numbers must differ. The values cannot be compressed."""
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda number: self.write(f"large/{number}", os.urandom(LARGE_BYTES)), numbers))

    def check(self, node: SmallNode, expected: dict[str, bytes | None]) -> None:
        """Reads the node's own replica."""
        wait_until(lambda: request(node.api, "GET", "/v1/keys/small/none")[0] == 404, f"a read on {node.name}")
        for key, digest in expected.items():
            status, value = request(node.api, "GET", f"/v1/keys/{key}?consistency=local")
            is_right = status == 404 if digest is None else status == 200 and hashlib.sha256(value).digest() == digest
            expect(is_right, f"{node.name} has lost the acknowledged write of {key}: {status} {value[:200]!r}")
