"""Functions, their calls and their logs."""

import codecs
import hashlib
import json
import math
import os
import time
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import Self, Unpack

from .encoding import Duration, duration, segment, to_bytes, with_query
from .errors import CallPending, parse_error
from .keys import KeyStore
from .models import (
    AsyncCall,
    Deployment,
    Function,
    FunctionSettings,
    LogLine,
    Reply,
    RequestOptions,
    from_document,
    parse_function,
)
from .objects import ObjectStore
from .transport import Transport

DEFAULT_API = "127.0.0.1:7070"
# A node waits at most so long for the result of a call.
MAX_WAIT_SECONDS = 60


class Client:
    """A client of one node's API. Threads can share it.

    `api` is a URL or `HOST:PORT`, which means https if there is a token or an authority. `token` is a token or
    `@FILE`, and `ca` the `ca.pem` of a private cluster. `timeout` is how many seconds the node may be silent.

    Functions and stores are named `NAME[.NAMESPACE]`, and calls also take `@VERSION` or `@ALIAS` after that.
    `namespace` is that of names without one.
    """

    def __init__(
        self,
        api: str = DEFAULT_API,
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | None = None,
        namespace: str = "default",
        timeout: float = 60,
    ) -> None:
        if token and token.startswith("@"):
            token = _read_token(Path(token[1:]))
        self.namespace = namespace
        self._transport = Transport(api, token and token.strip().removeprefix("\ufeff"), ca, timeout)

    @classmethod
    def from_env(cls, *, timeout: float = 60) -> Self:
        """A client with `ONRUSH_API`, `ONRUSH_TOKEN`, `ONRUSH_CA` and `ONRUSH_NAMESPACE`, as the command line."""
        return cls(
            os.environ.get("ONRUSH_API") or DEFAULT_API,
            token=os.environ.get("ONRUSH_TOKEN") or None,
            ca=os.environ.get("ONRUSH_CA") or None,
            namespace=os.environ.get("ONRUSH_NAMESPACE") or "default",
            timeout=timeout,
        )

    def close(self) -> None:
        """Closes the idle connections."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def deploy(
        self,
        name: str,
        code: bytes | str | os.PathLike[str],
        *,
        expected_revision: int | None = None,
        **settings: Unpack[FunctionSettings],
    ) -> Deployment:
        """Deploys a component, or with `runtime="process"` a zip file. `code` is the content or a path.

        Settings that are left out get their defaults, not those of the previous version. With `expected_revision`,
        it raises `Conflict` unless that is the function's `changed_revision`.
        """
        path = self._function_path(name)
        content = code if isinstance(code, bytes) else Path(code).read_bytes()
        digest = hashlib.sha256(content).hexdigest()
        self._transport.request("PUT", f"/v1/artifacts/{digest}", content)
        document = {**settings, "digest": digest, "size": len(content), "expected_revision": expected_revision}
        headers = {"content-type": "application/json"}
        deployed = self._transport.request("PUT", path, json.dumps(document).encode(), headers).json()
        not_ready = {entry["node"]: entry["why"] for entry in deployed["not_ready"]}
        return Deployment(parse_function(deployed), deployed["changed"], not_ready)

    def functions(self, *, all_namespaces: bool = False) -> list[Function]:
        """The functions of the client's namespace, or of all that the token may read."""
        path = "/v1/functions" if all_namespaces else f"/v1/namespaces/{segment(self.namespace)}/functions"
        return [parse_function(entry) for entry in self._transport.request("GET", path).json()]

    def describe(self, name: str) -> Function:
        """A function with its newest version."""
        return parse_function(self._transport.request("GET", self._function_path(name)).json())

    def remove(self, name: str, *, with_routes: bool = False) -> None:
        """Removes a function with all its versions."""
        query = {"with_routes": "true" if with_routes else None}
        self._transport.request("DELETE", with_query(self._function_path(name), query))

    def invoke(self, name: str, body: bytes | str = b"", **request: Unpack[RequestOptions]) -> Reply:
        """Calls a function and returns its reply, whatever the status. Raises an `ApiError` if there is no reply."""
        function, has_qualifier, qualifier = name.partition("@")
        if has_qualifier and not qualifier:
            raise ValueError(f"invalid name {name!r}: expected a version or an alias after @")
        query, headers = _split_request(**request)
        target = with_query(f"{self._function_path(function)}/invoke", {**query, "qualifier": qualifier or None})
        with self._transport.open("POST", target, to_bytes(body), headers, timeout=self._transport.timeout) as response:
            return _function_reply(self._transport.read(response))

    def invoke_async(
        self,
        name: str,
        body: bytes | str = b"",
        *,
        idempotency_key: str | None = None,
        delay: Duration | None = None,
        order_key: str | None = None,
        key: str | None = None,
        callback_url: str | None = None,
        **request: Unpack[RequestOptions],
    ) -> str:
        """Queues a call and returns its id. With an `idempotency_key`, the request is safe to repeat."""
        function, at, qualifier = name.partition("@")
        query, headers = _split_request(**request)
        query["function"] = self._full_name(function) + at + qualifier
        options = {
            "idempotency-key": idempotency_key,
            "x-onrush-delay": duration(delay),
            "x-onrush-order-key": order_key,
            "x-onrush-key": key,
            "x-callback-url": callback_url,
        }
        headers.update({header: value for header, value in options.items() if value is not None})
        accepted = self._transport.request("POST", with_query("/v1/calls", query), to_bytes(body), headers)
        return str(accepted.json()["id"])

    def result(self, id: str, *, wait: float | None = None) -> Reply:
        """The last reply of an asynchronous call, as `invoke` returns it.

        Waits until the call has ended, or raises `CallPending` after `wait` seconds. A cancelled call raises
        `Conflict`, and one that has failed without a reply `FunctionFailed`.
        """
        deadline = math.inf if wait is None else time.monotonic() + wait
        while True:
            seconds = min(max(deadline - time.monotonic(), 0), MAX_WAIT_SECONDS)
            target = with_query(f"/v1/calls/{segment(id)}/result", {"wait": duration(seconds)})
            with self._transport.open("GET", target, timeout=seconds + self._transport.timeout) as response:
                reply = self._transport.read(response)
            # Not the status: a function can answer with 202 itself.
            state = reply.headers.get("x-onrush-call-state", "")
            if state not in ("waiting", "running"):
                return _function_reply(reply)
            if time.monotonic() >= deadline:
                raise CallPending(id, state)

    def status(self, id: str) -> AsyncCall:
        """The state of an asynchronous call."""
        return self._request_call("GET", id)

    def cancel(self, id: str) -> AsyncCall:
        """Ends an asynchronous call that waits or runs."""
        return self._request_call("DELETE", id)

    def logs(self, name: str, *, tail: int | None = None, follow: bool = False) -> Generator[LogLine, None, None]:
        """The last lines that a function wrote on all nodes. With `follow` also new ones, until it is closed."""
        target = with_query(f"{self._function_path(name)}/logs", {"tail": tail, "follow": "true" if follow else None})
        with self._transport.open("GET", target, timeout=None if follow else self._transport.timeout) as response:
            self._transport.check(response)
            rest = b""
            for chunk in self._transport.chunks(response):
                *lines, rest = (rest + chunk).split(b"\n")
                for line in filter(None, lines):
                    document = json.loads(line)
                    if "code" in document:
                        raise parse_error(line)
                    yield from_document(LogLine, document)

    def keys(self, store: str = "default") -> KeyStore:
        """A key-value store. It needs no setup."""
        return KeyStore(self._transport, self._full_name(store))

    def objects(self, store: str = "default") -> ObjectStore:
        """A store of objects. It needs no setup."""
        return ObjectStore(self._transport, self._full_name(store))

    def _request_call(self, method: str, id: str) -> AsyncCall:
        return from_document(AsyncCall, self._transport.request(method, f"/v1/calls/{segment(id)}").json())

    def _full_name(self, name: str) -> str:
        return name if "." in name else f"{name}.{self.namespace}"

    def _function_path(self, name: str) -> str:
        function, _, namespace = self._full_name(name).partition(".")
        return f"/v1/namespaces/{segment(namespace)}/functions/{segment(function)}"


def _split_request(
    method: str = "POST", path: str = "/", headers: Mapping[str, str] | None = None
) -> tuple[dict[str, str], dict[str, str]]:
    """The query parameters and the headers that pass `RequestOptions` to the API."""
    return {"method": method, "path": path}, dict(headers or {})


def _function_reply(reply: Reply) -> Reply:
    """Only replies of functions name the node that ran them, so a function's own 404 is not taken for an error."""
    if "x-onrush-node" not in reply.headers:
        raise parse_error(reply.body, reply.status, reply.headers)
    return reply


def _read_token(file: Path) -> str:
    """Also reads UTF-16, which `>` in Windows PowerShell writes."""
    data = file.read_bytes()
    return data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
