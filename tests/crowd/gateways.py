"""A small HTTP/1.1 client for the gateways of a cluster, cheap enough to play a crowd from one process."""

import asyncio
import json
import random
import ssl
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from connection import Connection, open_socket

CONNECTIONS_PER_GATEWAY = 64
TIMEOUT_SECONDS = 40

CONNECTION_ERRORS = (OSError, asyncio.IncompleteReadError, TimeoutError)


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes = b""

    def json(self) -> Any:
        return json.loads(self.body)


class Gateways:
    """Sends each request to any gateway, as a balancer does, and stops using one that refuses connections."""

    def __init__(self, ports: list[int], tls: ssl.SSLContext) -> None:
        self.tls = tls
        self.idle: dict[int, list[Connection]] = {port: [] for port in ports}
        self.slots = asyncio.Semaphore(CONNECTIONS_PER_GATEWAY * len(ports))
        # On the event loop, the handshakes of reconnecting viewers would delay all visitors by seconds.
        self.handshakes = ThreadPoolExecutor(1)

    async def connect(self, port: int) -> Connection:
        try:
            return Connection(await asyncio.wrap_future(self.handshakes.submit(open_socket, port, self.tls)))
        except ConnectionRefusedError:
            self.idle.pop(port, None)
            raise

    async def request(self, line: str, headers: dict[str, str]) -> Response:
        """Repeats a request whose connection broke. `line` is such as "GET /"."""
        async with self.slots:
            while True:
                port, idle = random.choice(list(self.idle.items()))
                try:
                    async with asyncio.timeout(TIMEOUT_SECONDS):
                        connection = idle.pop() if idle else await self.connect(port)
                        response = await send(connection, line, headers)
                        response.body = b"".join([part async for part in read_body(connection.reader, response)])
                except CONNECTION_ERRORS:
                    continue
                idle.append(connection)
                return response

    async def connect_any(self) -> Connection:
        return await self.connect(random.choice(list(self.idle)))


async def send(connection: Connection, line: str, headers: dict[str, str]) -> Response:
    """Returns the head of the response."""
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.write(f"{line} HTTP/1.1\r\nhost: 127.0.0.1\r\n{fields}\r\n".encode())
    status, *lines = (await connection.reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    return Response(int(status.split()[1]), {name: value for name, _, value in (it.partition(": ") for it in lines)})


async def read_body(reader: asyncio.StreamReader, response: Response) -> AsyncIterator[bytes]:
    if "content-length" in response.headers:
        yield await reader.readexactly(int(response.headers["content-length"]))
    elif "transfer-encoding" in response.headers:
        while size := int(await reader.readuntil(b"\r\n"), 16):
            yield (await reader.readexactly(size + 2))[:-2]
        await reader.readexactly(2)
    else:
        while part := await reader.read(65536):
            yield part
