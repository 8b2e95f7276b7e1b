"""Five nodes on loopback, each in a role, and a firewall between them. Needs a network namespace of its own."""

import contextlib
import http.client
import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node_process import NodeProcess, wait_until

# A node is named after its role. The first two are voters that lead the catalog, and the three groups of the stores.
ROLES = {
    "catalog": "gateway,worker,control",
    "stores": "gateway,worker,control",
    "follower": "gateway,worker,control",
    "gateway": "gateway",
    "worker": "gateway,worker",
}
LEADERS = {"catalog": "catalog", "keys": "stores", "objects": "stores", "calls": "stores"}
REQUEST_SECONDS = 15

# Patient elections, so that a busy machine does not decide the result.
TIMEOUTS = 'heartbeat = "250ms"\nelection-min = "1500ms"\nelection-max = "3s"\n'
SETTINGS = f"[tune.consensus]\n{TIMEOUTS}[tune.stores]\n{TIMEOUTS}"

# Packets are marked with their sender on the way out, and dropped on the way in, so the sender gets no error.
FIREWALL = """table inet links {
    chain senders { type filter hook output priority 0; }
    chain broken { type filter hook input priority 0; }
}"""


class RefusedError(Exception):
    """A request had no answer, or one that promises nothing."""


def connect(address: str, timeout_seconds: float | None = REQUEST_SECONDS) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(address.removeprefix("http://"), timeout=timeout_seconds)


class Node(NodeProcess):
    def __init__(self, binary: Path, root: Path, role: str) -> None:
        # The firewall tells the nodes apart by the group of their processes.
        self.group = 4001 + list(ROLES).index(role)
        flags = ["--insecure", "--roles", ROLES[role], "--config", str(root / "settings.toml")]
        super().__init__(binary, root / role, *flags, wrapper=["setpriv", f"--regid={self.group}", "--clear-groups"])

    def ask(self, method: str, path: str, body: str | None = None, may_be_missing: bool = False) -> str | None:
        """Sends paths under /v1 to the API, and others to the gateway. None stands for 404."""
        with contextlib.closing(connect(self.addresses["api" if path.startswith("/v1/") else "gateway"])) as connection:
            try:
                connection.request(method, path, body)
                reply = connection.getresponse()
                text = reply.read().decode()
            except (OSError, http.client.HTTPException) as error:
                raise RefusedError(f"{method} {path}: {error!r}") from error
        if reply.status == 404 and may_be_missing:
            return None
        if reply.status >= 300:
            raise RefusedError(f"{method} {path}: {reply.status} {text[:300]}")
        return text

    def read(self, path: str) -> str | None:
        return self.ask("GET", path, may_be_missing=True)

    def document(self, method: str, path: str) -> Any:
        return json.loads(self.ask(method, path) or "")

    def is_ready(self) -> bool:
        with contextlib.suppress(RefusedError):
            return self.read("/readyz") is not None
        return False

    def leaders(self) -> dict[str, str | None]:
        """The name of the leader of each group that has all its voters."""
        status = self.document("GET", "/v1/cluster")
        names = {member["id"]: member["name"] for member in status["nodes"]}
        return {group["name"]: names.get(group["leader"]) for group in status["groups"] if len(group["voters"]) == 3}


@dataclass(frozen=True)
class Link:
    """With one direction, `first` cannot open connections or send datagrams to `second`, but `second` can to it."""

    first: str
    second: str
    has_both_directions: bool
    # "tcp", "udp" or "all".
    protocol: str

    def __str__(self) -> str:
        return f"{self.first}-{'and' if self.has_both_directions else 'to'}-{self.second}-{self.protocol}"

    @property
    def ends(self) -> tuple[str, str]:
        return self.first, self.second

    def cut(self, nodes: dict[str, Node]) -> None:
        ends = [nodes[name] for name in self.ends]
        protocols = "{ tcp, udp }" if self.protocol == "all" else self.protocol
        for sender, receiver in [ends, ends[::-1]] if self.has_both_directions else [ends]:
            port = receiver.addresses["peer"].rpartition(":")[2]
            packets = f"meta mark {sender.group} meta l4proto {protocols} th dport {port}"
            nft(f"add rule inet links senders meta skgid {sender.group} meta mark set {sender.group}")
            nft(f"add rule inet links broken {packets} counter drop")

    def mend(self) -> int:
        """Returns the number of dropped packets."""
        counters = re.findall(r"packets (\d+)", nft("list chain inet links broken"))
        nft("flush chain inet links broken")
        return sum(map(int, counters))


def nft(script: str) -> str:
    return subprocess.run(["nft", "-f", "-"], input=script, stdout=subprocess.PIPE, text=True, check=True).stdout


@contextlib.contextmanager
def linked_cluster(binary: Path, root: Path) -> Iterator[dict[str, Node]]:
    """The groups of the stores do not exist yet: each is led by the voter that gets its first write."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    nft(FIREWALL)
    (root / "settings.toml").write_text(SETTINGS)
    with contextlib.ExitStack() as stack:
        nodes = {role: stack.enter_context(Node(binary, root, role)) for role in ROLES}
        first, *others = nodes.values()
        first.start()
        for node in others:
            node.start("--seed", first.addresses["peer"])
        wait_until(lambda: "catalog" in first.leaders(), "three voters")
        yield nodes
