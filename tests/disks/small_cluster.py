"""Three voters on disks in memory, which are restarted as systemd does it. Needs a network and mounts of its own."""

import contextlib
import errno
import http.client
import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from node_process import environment, wait_until

DISK_SIZE = "1g"
RESTART_SECONDS = 2

# Patient elections, so that a busy machine does not decide the result.
TIMEOUTS = 'heartbeat = "250ms"\nelection-min = "1500ms"\nelection-max = "3s"\n'
SETTINGS = f'[tune.consensus]\n{TIMEOUTS}[tune.stores]\n{TIMEOUTS}namespace-bytes = "400MiB"\ntotal-bytes = "400MiB"\n'


class BrokenGuaranteeError(Exception):
    pass


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise BrokenGuaranteeError(otherwise)


def request(port: int, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
    """The status is 0 without a reply."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        try:
            connection.request(method, path, body)
            reply = connection.getresponse()
            return reply.status, reply.read()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error).encode()


def file_bytes(directory: Path, pattern: str) -> int:
    """The size of files that may vanish at any time."""
    total = 0
    with contextlib.suppress(FileNotFoundError):
        for path in directory.glob(pattern):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_size
    return total


@contextlib.contextmanager
def repeating(step: Callable[[], object], pause_seconds: float) -> Iterator[None]:
    """Repeats a step in the background."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(pause_seconds):
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


class SmallNode:
    """It has the ports of tests/processes/released/record.sh."""

    def __init__(self, binary: Path, root: Path, logs: Path, number: int) -> None:
        self.binary = binary
        self.name = f"n{number}"
        self.disk = root / self.name
        self.data = self.disk / self.name
        self.keys = self.data / "groups/1"
        self.config = root / "settings.toml"
        self.log = logs / f"{self.name}.log"
        self.api, self.peer, self.gateway = (21_000 + 100 * number + port for port in (70, 71, 80))
        self.seed = 21_171
        self.process: subprocess.Popen[bytes] | None = None
        self.restarts = 0
        self.lock = threading.Lock()

    def start(self) -> None:
        command = [str(self.binary), "start", "--insecure", "--process-isolation", "none", "--name", self.name]
        command += ["--data-dir", str(self.data), "--config", str(self.config)]
        for flag, port in {"api": self.api, "peer": self.peer, "gateway": self.gateway, "seed": self.seed}.items():
            command += [f"--{flag}", f"127.0.0.1:{port}"]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=environment())

    def has_exited(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def restart_if_exited(self) -> None:
        with self.lock:
            if self.has_exited():
                self.restarts += 1
                self.start()

    def kill(self) -> None:
        with self.lock:
            if self.process:
                self.process.kill()
                self.process.wait()
                self.process = None

    def send_signal(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    def has_thread(self, name: str) -> bool:
        threads = Path(f"/proc/{self.process.pid}/task").glob("*/comm") if self.process else iter(())
        with contextlib.suppress(OSError):
            return any(path.read_text().strip() == name for path in threads)
        return False

    def is_ready(self) -> bool:
        return request(self.gateway, "GET", "/readyz")[0] == 200

    def command(self, *arguments: str) -> list[str]:
        return [str(self.binary), *arguments, "--api", f"http://127.0.0.1:{self.api}"]

    def run(self, *arguments: str) -> None:
        result = subprocess.run(self.command(*arguments), capture_output=True, text=True, env=environment())
        expect(result.returncode == 0, f"onrush {' '.join(arguments)} failed: {result.stderr.strip()}")

    def status(self) -> dict[str, Any]:
        status, body = request(self.api, "GET", "/v1/cluster")
        return dict(json.loads(body)) if status == 200 else {}

    def fill_disk(self) -> None:
        """Takes all space that is free now."""
        with (self.disk / "filler").open("ab") as filler:
            space = os.statvfs(self.disk)
            free = space.f_bavail * space.f_frsize
            while free >= space.f_frsize:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, free)
                    return
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    free //= 2

    def free_disk(self) -> None:
        (self.disk / "filler").unlink()

    def pause_when(self, condition: Callable[[], object], what: str) -> None:
        """Stops the process in an activity that may last only milliseconds."""
        deadline = time.monotonic() + 120
        while not condition():
            expect(time.monotonic() < deadline, f"{self.name} never began {what}")
            time.sleep(0.001)
        self.send_signal(signal.SIGSTOP)


def wait_until_healthy(nodes: list[SmallNode]) -> None:
    """Each node may be stopped only if the votes of both others count in every group."""

    def is_healthy(node: SmallNode) -> bool:
        status = node.status()
        members = status.get("nodes", [])
        has_voters = all(len(group["voters"]) == len(nodes) for group in status.get("groups", []))
        return has_voters and len(members) == len(nodes) and all(it["ready"] and it["may_stop"] for it in members)

    try:
        wait_until(lambda: all(map(is_healthy, nodes)), "three voters that count")
    except TimeoutError as error:
        raise BrokenGuaranteeError(f"{error}: {nodes[0].status()}") from error


@contextlib.contextmanager
def small_cluster(binary: Path, root: Path, logs: Path) -> Iterator[list[SmallNode]]:
    """The nodes do not run yet."""
    logs.mkdir(parents=True, exist_ok=True)
    (root / "settings.toml").write_text(SETTINGS)
    nodes = [SmallNode(binary, root, logs, number) for number in (1, 2, 3)]
    with contextlib.ExitStack() as stack:
        for node in nodes:
            node.log.write_bytes(b"")
            node.disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "disk", node.disk], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", node.disk], check=True)
            stack.callback(node.kill)
            stack.enter_context(repeating(node.restart_if_exited, RESTART_SECONDS))
        yield nodes
