"""Nodes on loopback that share one core. The load generators have another one."""

import json
import os
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2]))
from node_process import NodeProcess, wait_until

ROOT = Path(__file__).resolve().parents[3]
ALL_CORES = os.sched_getaffinity(0)
SERVER_CORE = max(ALL_CORES)
LOAD_CORE = min(ALL_CORES)


class Node(NodeProcess):
    def __init__(self, binary: Path, directory: Path, settings: str, core: int | None) -> None:
        """Without a core, the node runs wherever this process may."""
        file = directory.with_suffix(".toml")
        file.write_text(settings)
        wrapper = [] if core is None else ["taskset", "-c", str(core)]
        super().__init__(binary, directory, "--insecure", "--config", str(file), wrapper=wrapper)

    def status(self) -> Any:
        return json.loads(self.run("cluster", "status", "-o", "json"))

    def address(self, listener: str) -> str:
        """Without a scheme. With `--insecure`, a listener that has a certificate also takes plain text."""
        return self.addresses[listener].split("://")[-1]

    def url(self, path: str, listener: str = "gateway") -> str:
        return f"http://{self.address(listener)}{path}"

    def metric(self, name: str) -> float:
        """The sum over all labels, unless the name includes them."""
        with urllib.request.urlopen(self.url("/metrics", "api")) as response:
            lines = response.read().decode().splitlines()
        return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))

    def deploy_component(self, name: str, file: str, *flags: str) -> None:
        self.run("deploy", name, "--wasm", str(ROOT / file), *flags)

    def deploy_program(self, name: str, bootstrap: str, *flags: str) -> None:
        package = self.directory.with_name(f"package-{name}")
        package.mkdir()
        (package / "bootstrap").write_text(bootstrap)
        (package / "bootstrap").chmod(0o755)
        self.run("deploy", name, "--process", str(package), *flags)


@contextmanager
def cluster(
    binary: Path,
    size: int,
    settings: str = "",
    core: int | None = SERVER_CORE,
    prepare: Callable[[Node], None] = lambda _: None,
) -> Iterator[list[Node]]:
    """Nodes named n1, n2 and so on, which all vote. `prepare` may write the data directory of the first."""
    with tempfile.TemporaryDirectory() as directory:
        nodes = [Node(binary, Path(directory, f"n{number + 1}"), settings, core) for number in range(size)]
        try:
            prepare(nodes[0])
            nodes[0].start()
            for node in nodes[1:]:
                node.start("--seed", nodes[0].addresses["peer"])
            wait_until(lambda: sum(node["voter"] for node in nodes[0].status()["nodes"]) == size, "the voters")
            yield nodes
        finally:
            for node in nodes:
                node.kill()
