"""The function behind the limits of the gateway. It is a program, so that its own memory is not the node's."""

import asyncio
import contextlib
import os
import sys

RANDOM = os.urandom(4 << 20)


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            header, body = "x-empty: true", b""
            match path.split("/")[1:]:
                case ["cached", length, _]:
                    header, body = "cache-control: max-age=3600", b"x" * int(length)
                case ["compressed", length, _]:
                    header, body = "cache-control: max-age=3600", RANDOM[: int(length)]
                case ["subscribe", channel]:
                    header = f"grip-hold: stream\r\ngrip-channel: live/{channel}"
                case ["hang"]:
                    await asyncio.Event().wait()
            writer.write(f"HTTP/1.1 200 OK\r\n{header}\r\ncontent-length: {len(body)}\r\n\r\n".encode() + body)
            await writer.drain()


async def main() -> None:
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]), backlog=1024)
    await server.serve_forever()


asyncio.run(main())
