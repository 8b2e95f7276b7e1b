"""A TLS connection for asyncio, without its transport for TLS, with which a request costs three times as much."""

import asyncio
import socket
import ssl


def open_socket(port: int, tls: ssl.SSLContext) -> ssl.SSLSocket:
    """Blocks until the handshake is complete."""
    plain = socket.create_connection(("127.0.0.1", port), timeout=40)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return tls.wrap_socket(plain, server_hostname="127.0.0.1")


class Connection:
    def __init__(self, opened: ssl.SSLSocket) -> None:
        self.socket = opened
        self.socket.setblocking(False)
        self.reader = asyncio.StreamReader()
        asyncio.get_running_loop().add_reader(self.socket.fileno(), self.receive)

    def write(self, request: bytes) -> None:
        """Requests are small, so they always fit into the socket's buffer."""
        self.socket.sendall(request)

    def receive(self) -> None:
        """Any failure ends the reader's stream."""
        try:
            received = self.socket.recv(65536)
        except ssl.SSLWantReadError:
            return
        except OSError:
            received = b""
        if received:
            self.reader.feed_data(received)
        else:
            self.close()

    def close(self) -> None:
        if self.socket.fileno() >= 0:
            asyncio.get_running_loop().remove_reader(self.socket.fileno())
            self.socket.close()
            self.reader.feed_eof()
