"""Starts nodes on free ports of loopback, for the tests and benchmarks that are written in Python."""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Self

TIMEOUT_SECONDS = 120


def wait_until(condition: Callable[[], object], what: str, timeout_seconds: float = TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.05)


def environment(**variables: str) -> dict[str, str]:
    """The environment without the user's own settings. Nodes of the gate share their compiled code."""
    own = {name for name in os.environ if name.startswith("ONRUSH_")} - {"ONRUSH_CODE_CACHE"}
    kept = {name: value for name, value in os.environ.items() if name not in own}
    return kept | variables


class NodeProcess:
    """A node that keeps its data and its peer address when it starts again."""

    def __init__(self, binary: Path, directory: Path, *flags: str, name: str = "", wrapper: Sequence[str] = ()) -> None:
        """`flags` apply to every start. `wrapper` is a command that executes the node, such as taskset."""
        self.binary = binary
        self.directory = directory
        self.name = name or directory.name
        self.flags = flags
        self.wrapper = wrapper
        self.isolation = "none"
        self.addresses = {"peer": "127.0.0.1:0"}
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self, *flags: str) -> None:
        """Waits until the node is ready."""
        log = self.directory.with_suffix(".log")
        command = [*self.wrapper, str(self.binary), "start", "--process-isolation", self.isolation]
        command += ["--name", self.name, "--data-dir", str(self.directory)]
        command += ["--gateway", "127.0.0.1:0", "--api", "127.0.0.1:0", "--peer", self.addresses["peer"]]
        with self.directory.with_suffix(".out").open("wb") as stdout, log.open("ab") as stderr:
            process = subprocess.Popen([*command, *self.flags, *flags], stdout=stdout, stderr=stderr, env=environment())
        self.process = process

        wait_until(lambda: "ready" in self.output().split("\n") or process.poll() is not None, "a node")
        if process.poll() is not None:
            raise RuntimeError(f"{self.binary} did not start:\n{log.read_text()}")
        self.addresses = dict(line.split(" ", 1) for line in self.output().splitlines() if " " in line)

    def output(self) -> str:
        return self.directory.with_suffix(".out").read_text()

    def pid(self) -> int:
        if not self.process:
            raise RuntimeError("the node is not running")
        return self.process.pid

    def stop(self) -> int | None:
        """Stops the node as systemd does. Returns its exit code, if it was running."""
        if not self.process:
            return None
        self.process.terminate()
        code = self.process.wait(TIMEOUT_SECONDS)
        self.process = None
        return code

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def run(self, *arguments: str) -> str:
        """Runs a command against the node, and returns its output."""
        command = [str(self.binary), *arguments, "--api", self.addresses["api"]]
        result = subprocess.run(command, capture_output=True, text=True, check=False, env=environment())
        if result.returncode != 0:
            raise RuntimeError(f"onrush {' '.join(arguments)} failed: {result.stderr.strip()}")
        return result.stdout
