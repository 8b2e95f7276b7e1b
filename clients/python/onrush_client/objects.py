"""Stores of objects."""

from collections.abc import Iterator
from io import BytesIO
from typing import IO, Literal

from .encoding import Duration, Query, conditions, duration, segment, with_query
from .models import ObjectInfo, SignedUrl, from_document
from .transport import Transport


class ObjectStore:
    """A store of objects, from `objects`. A missing object raises `NotFound`."""

    def __init__(self, transport: Transport, store: str) -> None:
        self._transport = transport
        self._path = f"/v1/objects/{segment(store)}"

    def put(
        self,
        key: str,
        content: bytes | IO[bytes],
        *,
        content_type: str = "application/octet-stream",
        content_disposition: str | None = None,
        content_encoding: str | None = None,
        cache_control: str | None = None,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_digest: str | None = None,
    ) -> str:
        """Stores bytes, or streams an open file, and returns the sha256. Raises `Conflict` if a condition fails."""
        stored = {
            "content-type": content_type,
            "content-disposition": content_disposition,
            "content-encoding": content_encoding,
            "cache-control": cache_control,
        }
        headers = {name: value for name, value in stored.items() if value is not None}
        headers.update(conditions(if_absent, if_digest))
        reply = self._transport.request("PUT", self._target(key, {"ttl": duration(ttl)}), content, headers)
        return reply.headers["etag"].strip('"')

    def get(self, key: str) -> bytes:
        """The whole content, in memory."""
        content = BytesIO()
        self.download(key, content)
        return content.getvalue()

    def download(self, key: str, file: IO[bytes]) -> None:
        """Streams the content into an open file. After a `TransportError`, the file may have a part of it."""
        with self._transport.open("GET", self._target(key, {}), timeout=self._transport.timeout) as response:
            self._transport.check(response)
            for chunk in self._transport.chunks(response):
                file.write(chunk)

    def delete(self, key: str) -> None:
        """Deletes an object."""
        self._transport.request("DELETE", self._target(key, {}))

    def list(self, prefix: str = "", *, page_size: int | None = None) -> Iterator[ObjectInfo]:
        """The objects in the order of their keys. Pages are fetched as they are needed."""
        for entry in self._transport.pages(self._path, "objects", {"prefix": prefix or None, "limit": page_size}):
            yield from_document(ObjectInfo, entry)

    def sign(
        self,
        key: str,
        method: Literal["GET", "PUT"] = "GET",
        *,
        valid_for: Duration | None = None,
        max_size: int | str | None = None,
        content_type: str | None = None,
        ttl: Duration | None = None,
        once: bool = False,
        filename: str | None = None,
    ) -> SignedUrl:
        """A URL that needs no token.

        `max_size` (bytes, or `20MB`) and `content_type` (`image/*`) limit uploads, and `ttl` lets them expire.
        With `once`, the URL permits only one upload. Browsers save a download as `filename`.
        """
        query = {
            "sign": method,
            "for": duration(valid_for),
            "max": max_size,
            "type": content_type,
            "ttl": duration(ttl),
            "once": "true" if once else None,
            "filename": filename,
        }
        return from_document(SignedUrl, self._transport.request("POST", self._target(key, query)).json())

    def _target(self, key: str, query: Query) -> str:
        return with_query(f"{self._path}/{segment(key)}", query)
