"""Nodes on loopback, their routes, and requests that are sent exactly as they are written."""

import hashlib
import socket
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

KEY = "key for tests"
AUTH = f'{{ use = "auth", keys = ["sha256:{hashlib.sha256(KEY.encode()).hexdigest()}"] }}'


@dataclass(frozen=True, order=True)
class Request:
    method: str
    target: str
    # Complete lines, such as "x-api-key: 1".
    headers: tuple[str, ...] = ()

    def with_key(self) -> "Request":
        return Request(self.method, self.target, (*self.headers, f"x-api-key: {KEY}"))

    def __str__(self) -> str:
        return " ".join([self.method, self.target, *(f"[{header}]" for header in self.headers)])


@dataclass(frozen=True)
class Response:
    status: int
    is_from_gateway: bool
    is_protected: bool


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.1)


class Node:
    """A node that runs until `stop`. It keeps its data and its peer address when it is started again."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.addresses = {"peer": "127.0.0.1:0"}
        self.binary = Path()
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, binary: Path, *flags: str) -> None:
        self.binary = binary
        output = self.directory.with_suffix(".out")
        log = self.directory.with_suffix(".log")
        command = [str(binary), "start", "--insecure", "--process-isolation", "none", "--name", self.directory.name]
        command += ["--data-dir", str(self.directory), "--gateway", "127.0.0.1:0", "--api", "127.0.0.1:0"]
        with output.open("wb") as stdout, log.open("ab") as stderr:
            process = subprocess.Popen(
                [*command, "--peer", self.addresses["peer"], *flags], stdout=stdout, stderr=stderr
            )
        self.process = process

        wait_until(lambda: "ready" in output.read_text().split("\n") or process.poll() is not None, "a node")
        if process.poll() is not None:
            raise RuntimeError(f"the node did not start:\n{log.read_text()}")
        self.addresses = dict(line.split(" ", 1) for line in output.read_text().splitlines() if " " in line)

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()
            self.process = None

    def run(self, *arguments: str) -> None:
        command = [str(self.binary), *arguments, "--api", self.addresses["api"]]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise RuntimeError(f"onrush {' '.join(arguments)} failed:\n{result.stderr}")

    def set_route(self, name: str, function: str, host: str, path: str, methods: str, *filters: str) -> None:
        """Empty texts stand for all hosts, for the whole site and for all methods."""
        options = [("--host", host), ("--path", path), ("--method", methods), *(("--filter", text) for text in filters)]
        self.run("route", "set", name, "--function", function, *(word for pair in options if pair[1] for word in pair))

    def send(self, host: str, request: Request) -> Response:
        port = int(self.addresses["gateway"].rsplit(":", 1)[1])
        lines = [f"{request.method} {request.target} HTTP/1.1", f"host: {host}", "connection: close", *request.headers]
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            connection.sendall("\r\n".join([*lines, "", ""]).encode())
            response = connection.makefile("rb").read()
        head, _, body = response.partition(b"\r\n\r\n")
        return Response(
            status=int(head.split(b" ", 2)[1]),
            is_from_gateway=b"x-onrush-error-origin: platform" in head,
            is_protected=b"x-protected:" in head or b"PROTECTED" in body,
        )
