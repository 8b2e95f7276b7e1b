"""Nodes on loopback, their routes, and requests that are sent exactly as they are written."""

import hashlib
import re
import socket
import struct
import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from node_process import NodeProcess
from node_process import wait_until as wait_until

KEY = "key for tests"
AUTH = f'{{ use = "auth", keys = ["sha256:{hashlib.sha256(KEY.encode()).hexdigest()}"] }}'
# The size in the header of a protected picture.
PROTECTED_PICTURE = b"IHDR" + struct.pack(">II", 77, 1)


@dataclass(frozen=True, order=True)
class Request:
    method: str
    target: str
    # Complete lines, such as "x-api-key: 1".
    headers: tuple[str, ...] = ()

    def __str__(self) -> str:
        return " ".join([self.method, self.target, *(f"[{header}]" for header in self.headers)])


@dataclass(frozen=True)
class Response:
    status: int
    is_from_gateway: bool
    is_protected: bool
    # As `name=value`.
    cookies: list[str]


class Node(NodeProcess):
    def __init__(self, binary: Path, directory: Path) -> None:
        super().__init__(binary, directory, "--insecure")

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
        status = int(head.split(b" ", 2)[1])
        return Response(
            status=status,
            is_from_gateway=b"x-onrush-error-origin: platform" in head or status == 429,
            is_protected=b"x-protected:" in head or b"PROTECTED" in body or PROTECTED_PICTURE in body,
            cookies=re.findall(r"set-cookie: ([^;\r]+)", head.decode("latin-1")),
        )
