"""The program of `failing-worker`: an HTTP server that asks a service for each path that ends in `/service`.

Its arguments are the service's port and the name of its worker.
"""

import asyncio
import os
import sys
from contextlib import closing, suppress

idle_connections: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []


async def ask_service() -> bool:
    _, port, name = sys.argv
    try:
        if idle_connections:
            reader, writer = idle_connections.pop()
        else:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(f"{name}\n".encode())
        await reader.readuntil(b"\n")
    except (OSError, EOFError):
        return False
    idle_connections.append((reader, writer))
    return True


async def serve_calls(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError, EOFError):
        while True:
            needs_service = b"/service HTTP/" in await reader.readuntil(b"\r\n\r\n")
            status = b"500 Internal Server Error" if needs_service and not await ask_service() else b"200 OK"
            writer.write(b"HTTP/1.1 %s\r\ncontent-length: 0\r\n\r\n" % status)


async def main() -> None:
    server = await asyncio.start_server(serve_calls, "127.0.0.1", int(os.environ["PORT"]), backlog=1024)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
