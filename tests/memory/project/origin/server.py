"""The function behind the limits of the gateway. It is a program, so that its own memory is not the node's."""

import asyncio
import contextlib
import sys


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            header, size = "x-empty: true", 0
            match path.split("/")[1:]:
                case ["cached", length, _]:
                    header, size = "cache-control: max-age=3600", int(length)
                case ["subscribe", channel]:
                    header = f"grip-hold: stream\r\ngrip-channel: live/{channel}"
                case ["hang"]:
                    await asyncio.Event().wait()
            writer.write(f"HTTP/1.1 200 OK\r\n{header}\r\ncontent-length: {size}\r\n\r\n".encode() + b"x" * size)
            await writer.drain()


async def main() -> None:
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]), backlog=1024)
    await server.serve_forever()


asyncio.run(main())
