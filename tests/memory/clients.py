"""HTTP clients that read and write as fast as they can, or stop in the middle of a body."""

import asyncio
import collections
import contextlib
import socket
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

CLOSED = 0
"""The status of a request whose connection has ended without a response."""


@dataclass
class Head:
    status: int
    headers: dict[str, str]


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    @classmethod
    async def connect(cls, address: str, is_slow: bool) -> "Client":
        """The kernel buffers little for a slow client, so that the node has to."""
        port = int(address.rpartition(":")[2])
        opened = socket.socket()
        if is_slow:
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        opened.setblocking(False)
        await asyncio.get_running_loop().sock_connect(opened, ("127.0.0.1", port))
        return cls(*await asyncio.open_connection(sock=opened, limit=4096 if is_slow else 1 << 20))

    def send(self, target: str, body: bytes = b"", withheld: int = 0, coding: str = "identity") -> None:
        """`target` is the method and the path. The last `withheld` bytes of the body are never sent."""
        headers = f"host: localhost\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
        headers += f"\r\naccept-encoding: {coding}"
        self.writer.write(f"{target} HTTP/1.1\r\n{headers}\r\n\r\n".encode() + body[: len(body) - withheld])

    async def read_head(self) -> Head:
        try:
            first, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        except (asyncio.IncompleteReadError, ConnectionError):
            return Head(CLOSED, {})
        return Head(int(first.split()[1]), dict(line.split(": ", 1) for line in lines))

    async def read_body(self, head: Head) -> bytes:
        if "transfer-encoding" not in head.headers:
            return await self.reader.readexactly(int(head.headers.get("content-length", 0)))
        chunks = []
        while size := int(await self.reader.readline(), 16):
            chunks.append((await self.reader.readexactly(size + 2))[:-2])
        await self.reader.readline()
        return b"".join(chunks)

    async def start(self, target: str) -> Head:
        """Leaves the response's body unread."""
        self.send(target)
        return await self.read_head()

    async def call(self, target: str, body: bytes = b"", coding: str = "identity") -> Head:
        """Fails unless the request succeeds."""
        self.send(target, body, coding=coding)
        head = await self.read_head()
        content = await self.read_body(head)
        if not 200 <= head.status < 300:
            raise RuntimeError(f"{target}: {head.status} {content[:300]!r}")
        return head

    async def discard_input(self) -> None:
        with contextlib.suppress(ConnectionError):
            while await self.reader.read(1 << 20):
                pass


async def share_work(clients: list[Client], count: int, work: Callable[[Client, int], Awaitable[object]]) -> None:
    """Runs `work` for each number below `count`, on the next free client."""
    numbers = iter(range(count))

    async def run(client: Client) -> None:
        for number in numbers:
            await work(client, number)

    await asyncio.gather(*map(run, clients))


async def count_statuses(clients: Iterable[Client], seconds: float) -> collections.Counter[int | None]:
    """`None` counts the requests that still wait after this time."""
    done, waiting = await asyncio.wait([asyncio.create_task(client.read_head()) for client in clients], timeout=seconds)
    for task in waiting:
        task.cancel()
    return collections.Counter([task.result().status for task in done] + [None] * len(waiting))
