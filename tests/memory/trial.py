"""One run of a scenario: fresh nodes, their clients, and the peak of a node's resident memory."""

import asyncio
import contextlib
import re
import shutil
import threading
from pathlib import Path

from clients import Client
from node_process import NodeProcess

# Slow clients stay until the end, also on a slow machine.
SETTINGS = """
tune.gateway.body-idle-timeout = "10m"
tune.gateway.server = { write-stall-timeout = "10m", reply-stall-timeout = "0s", keep-alive-idle = "10m" }
"""

SAMPLE_SECONDS = 0.02


def read_resident_bytes(pid: int) -> int:
    """Without the pages of files, such as the binary, which the kernel can drop."""
    sizes = re.findall(r"Rss(?:Anon|Shmem):\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    return sum(map(int, sizes)) << 10


class Trial:
    def __init__(self, stack: contextlib.ExitStack, binary: Path, work: Path, settings: str, is_slow: bool) -> None:
        self.stack = stack
        self.binary = binary
        self.work = work
        self.is_slow = is_slow
        self.growth = 0
        (work / "settings.toml").write_text(SETTINGS + settings)
        self.node = self.start_node("a")

    def start_node(self, name: str, *flags: str) -> NodeProcess:
        node = NodeProcess(self.binary, self.work / name, "--insecure", "--config", str(self.work / "settings.toml"))
        self.stack.enter_context(node).start(*flags)
        return node

    def deploy(self, tables: str = "") -> None:
        """Deploys `project`, with these tables added to its manifest."""
        project = shutil.copytree(Path(__file__).parent / "project", self.work / "project")
        with (project / "onrush.toml").open("a") as manifest:
            manifest.write(tables)
        self.node.run("up", "-f", str(project))

    async def connect(
        self, count: int, port: str = "gateway", is_slow: bool = False, node: NodeProcess | None = None
    ) -> list[Client]:
        """Each connection has served a request, so that its buffers exist before the measurement."""
        clients = []
        for _ in range(count):
            client = await Client.connect((node or self.node).addresses[port], is_slow)
            self.stack.callback(client.writer.transport.abort)
            await client.read_body(await client.start("GET /healthz"))
            clients.append(client)
        return clients

    async def start_measuring(self, node: NodeProcess | None = None) -> None:
        await asyncio.sleep(2)
        pid = (node or self.node).pid()
        baseline = read_resident_bytes(pid)
        finished = threading.Event()

        def sample() -> None:
            while not finished.wait(SAMPLE_SECONDS):
                self.growth = max(self.growth, read_resident_bytes(pid) - baseline)

        sampler = threading.Thread(target=sample)
        sampler.start()
        self.stack.callback(sampler.join)
        self.stack.callback(finished.set)
