"""HTTP/1.1 to one node, over connections that are kept open. No request is repeated, and no redirect followed."""

import json
import os
import selectors
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from typing import IO, Any
from urllib.parse import urlsplit

from .encoding import Query, with_query
from .errors import TransportError, parse_error
from .models import Reply

CHUNK_BYTES = 64 << 10
MAX_IDLE_CONNECTIONS = 16
# Well below the 75 s after which a node closes a connection, so that a request does not race with that.
MAX_IDLE_SECONDS = 30

# For a single check, `epoll` needs four system calls, and `poll` one. Windows has only `select`.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Transport:
    """Sends requests with the token. Threads can share it."""

    def __init__(self, api: str, token: str | None, ca: str | os.PathLike[str] | None, timeout: float) -> None:
        url = urlsplit(api if "://" in api else f"{'https' if token or ca else 'http'}://{api}")
        if url.scheme not in ("http", "https") or not url.hostname or url.path.strip("/") or "@" in url.netloc:
            raise ValueError("invalid address of the API: expected HOST:PORT or a URL such as https://node1:7070")
        if url.scheme == "http" and (token or ca):
            raise ValueError(f"a token or authority needs https, not {api}; a cluster with --insecure needs neither")
        # Checked here because the error of http.client would quote the token.
        if token and not (token.isascii() and token.isprintable()):
            raise ValueError("invalid token: expected one line of ASCII")
        self.timeout = timeout
        self._tls = ssl.create_default_context(cafile=ca) if url.scheme == "https" else None
        self._host = url.hostname
        self._port = url.port or (443 if self._tls else 80)
        self._credentials = {"authorization": f"Bearer {token}"} if token else {}
        self._idle: list[tuple[HTTPConnection, float]] = []
        self._lock = threading.Lock()

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.pop()[0].close()

    def request(
        self, method: str, target: str, body: bytes | IO[bytes] | None = None, headers: Mapping[str, str] | None = None
    ) -> Reply:
        """Returns a successful response, and raises the error of any other."""
        with self.open(method, target, body, headers, timeout=self.timeout) as response:
            self.check(response)
            return self.read(response)

    def pages(self, path: str, member: str, query: Query) -> Iterator[dict[str, Any]]:
        """The entries of all pages of a list of keys or objects."""
        after = None
        while True:
            page = json.loads(self.request("GET", with_query(path, {**query, "after": after})).body)
            yield from page[member]
            if not page["more"] or not page[member]:
                return
            after = page[member][-1]["key"]

    @contextmanager
    def open(
        self,
        method: str,
        target: str,
        body: bytes | IO[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
        *,
        timeout: float | None,
    ) -> Iterator[HTTPResponse]:
        """Yields a response of any status, before its body is read. `timeout` limits each wait for the node."""
        if self._credentials and any(name.lower() == "authorization" for name in headers or ()):
            raise ValueError("the header authorization carries the client's token: call the gateway to send another")
        connection = self._take_idle() or self._connect()
        is_reusable = False
        try:
            connection.sock.settimeout(timeout)
            is_sent = True
            with self._as_transport_error():
                try:
                    connection.request(method, target, body, {**(headers or {}), **self._credentials})
                except (ConnectionError, ssl.SSLEOFError):
                    # A node refuses some requests before it has read the body. Its response says why.
                    is_sent = False
                response = connection.getresponse()
            with response:
                yield response
                is_reusable = is_sent and response.isclosed() and not response.will_close
        finally:
            if not (is_reusable and self._keep_idle(connection)):
                connection.close()

    def check(self, response: HTTPResponse) -> None:
        """Raises the error of a response that is not successful."""
        if response.status >= 300:
            raise parse_error(self.read(response).body, response.status, response.headers)

    def read(self, response: HTTPResponse) -> Reply:
        with self._as_transport_error():
            return Reply(response.status, response.headers, response.read())

    def chunks(self, response: HTTPResponse) -> Iterator[bytes]:
        """The body as it arrives."""
        with self._as_transport_error():
            while chunk := response.read1(CHUNK_BYTES):
                yield chunk
            # Unlike `read`, `read1` does not report a body that ends early.
            if response.length:
                raise IncompleteRead(b"", response.length)
            response.close()

    def _connect(self) -> HTTPConnection:
        connection: HTTPConnection
        if self._tls:
            connection = HTTPSConnection(self._host, self._port, timeout=self.timeout, context=self._tls)
        else:
            connection = HTTPConnection(self._host, self._port, timeout=self.timeout)
        connection.blocksize = CHUNK_BYTES
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            message = f"cannot connect to {self._host}:{self._port}: {error}"
            if isinstance(error, ssl.SSLCertVerificationError):
                message += "; pass the cluster's ca.pem as `ca`, and use the host that the node advertises"
            raise TransportError(message, sent=False) from error
        return connection

    def _take_idle(self) -> HTTPConnection | None:
        with self._lock:
            while self._idle:
                connection, since = self._idle.pop()
                if time.monotonic() - since < MAX_IDLE_SECONDS and not _is_closed_by_peer(connection):
                    return connection
                connection.close()
        return None

    def _keep_idle(self, connection: HTTPConnection) -> bool:
        with self._lock:
            has_space = len(self._idle) < MAX_IDLE_CONNECTIONS
            if has_space:
                self._idle.append((connection, time.monotonic()))
            return has_space

    @contextmanager
    def _as_transport_error(self) -> Iterator[None]:
        try:
            yield
        except (OSError, HTTPException) as error:
            raise TransportError(f"the request to {self._host}:{self._port} failed: {error!r}") from error


def _is_closed_by_peer(connection: HTTPConnection) -> bool:
    """An idle connection is readable only at its end."""
    with _Selector() as selector:
        selector.register(connection.sock, selectors.EVENT_READ)
        return bool(selector.select(0))
