"""Key-value stores."""

import base64
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from .encoding import Body, Duration, conditions, duration, segment, to_bytes, with_query
from .errors import Conflict, NotFound
from .models import KeyInfo, Reply, Value, from_document
from .transport import Transport


class KeyStore:
    """A key-value store, from `keys`. With `local`, a read needs no majority and may miss the latest writes."""

    def __init__(self, transport: Transport, store: str) -> None:
        self._transport = transport
        self._path = f"/v1/keys/{segment(store)}"

    def get(self, key: str, *, local: bool = False) -> Value | None:
        """The value, or none if there is no such key."""
        try:
            reply = self._transport.request("GET", self._target(key, consistency="local" if local else None))
        except NotFound:
            return None
        return Value(reply.body, _revision(reply))

    def put(
        self,
        key: str,
        value: Body,
        *,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_revision: int | None = None,
    ) -> int:
        """Stores a value and returns its revision. Raises `Conflict` if a condition does not hold."""
        target = self._target(key, ttl=duration(ttl))
        return _revision(self._transport.request("PUT", target, to_bytes(value), conditions(if_absent, if_revision)))

    def add(self, key: str, amount: int = 1, *, ttl: Duration | None = None) -> int:
        """Adds to a counter atomically and returns its new value. `ttl` applies only if that creates the counter."""
        return int(self._transport.request("POST", self._target(key, add=amount, ttl=duration(ttl))).body)

    def atomic(self, entries: Iterable[Mapping[str, Any]]) -> Sequence[int] | None:
        """Applies all entries or none, such as `{"increment": "stock", "amount": -1, "min": 0}`.

        Returns the sum for each `increment` and `True` for the others, or none if a condition or a bound fails.
        """
        body = to_bytes({"atomic": [_encode_entry(entry) for entry in entries]})
        try:
            reply = self._transport.request("POST", self._path, body)
        except Conflict:
            return None
        results: Sequence[int] = json.loads(reply.body)
        return results

    def delete(self, key: str, *, if_revision: int | None = None) -> None:
        """Deletes a key. Without a condition, it succeeds if there is none."""
        self._transport.request("DELETE", self._target(key), headers=conditions(False, if_revision))

    def list(self, prefix: str = "", *, page_size: int | None = None) -> Iterator[KeyInfo]:
        """The keys in the order of their bytes. Pages are fetched as they are needed."""
        for entry in self._transport.pages(self._path, "keys", {"prefix": prefix or None, "limit": page_size}):
            yield from_document(KeyInfo, entry)

    def _target(self, key: str, **query: str | int | None) -> str:
        return with_query(f"{self._path}/{segment(key)}", query)


def _encode_entry(entry: Mapping[str, Any]) -> dict[str, Any]:
    encoded = dict(entry)
    if isinstance(encoded.get("value"), bytes | dict | list):
        encoded["valueBase64"] = base64.b64encode(to_bytes(encoded.pop("value"))).decode()
    return encoded


def _revision(reply: Reply) -> int:
    return int(reply.headers["etag"].strip('"'))
