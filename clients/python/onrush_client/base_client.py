"""What a node's API and `ONRUSH_STATE_URL` have in common: asynchronous calls, workflows, stores and databases."""

import json
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Self, Unpack

from .database import Database
from .encoding import Body, Duration, duration, segment, to_bytes, with_content_type, with_query
from .errors import CallPending, parse_error
from .keys import KeyStore
from .models import AsyncCall, PurgeOutcome, Reply, RequestOptions, WorkflowRun, from_document, parse_run
from .objects import ObjectStore
from .transport import Transport

# A node waits at most so long for the result of a call.
MAX_WAIT_SECONDS = 60


class BaseClient(ABC):
    """The methods that `Client` and `Platform` share."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def close(self) -> None:
        """Closes the idle connections."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def invoke_async(
        self,
        name: str,
        body: Body = b"",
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
        query, content, headers = split_request(body, **request)
        query["function"] = self._full_name(function) + at + qualifier
        options = {
            "idempotency-key": idempotency_key,
            "x-onrush-delay": duration(delay),
            "x-onrush-order-key": order_key,
            "x-onrush-key": key,
            "x-callback-url": callback_url,
        }
        headers.update({header: value for header, value in options.items() if value is not None})
        accepted = self._transport.request("POST", with_query("/v1/calls", query), content, headers)
        return str(accepted.json()["id"])

    def result(self, id: str, *, wait: float | None = None) -> Reply:
        """The last reply of an asynchronous call, as `invoke` returns it, or the result of a workflow's run.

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
                return function_reply(reply)
            if time.monotonic() >= deadline:
                raise CallPending(id, state)

    def status(self, id: str) -> AsyncCall:
        """The state of an asynchronous call."""
        return from_document(AsyncCall, self._transport.request("GET", f"/v1/calls/{segment(id)}").json())

    def start_workflow(self, name: str, body: Body = b"", *, idempotency_key: str | None = None) -> str:
        """Starts a run whose first step gets `body`, and returns its id. An `idempotency_key` starts only one run."""
        headers = with_content_type(body, {} if idempotency_key is None else {"idempotency-key": idempotency_key})
        accepted = self._transport.request("POST", f"{self._workflow_path(name)}/runs", to_bytes(body), headers)
        return str(accepted.json()["id"])

    def signal(self, run: str, name: str, body: Body = b"") -> None:
        """Sends a signal, which is kept until the run reaches its step. Raises `Conflict` if the run has ended."""
        target = f"/v1/runs/{segment(run)}/signals/{segment(name)}"
        self._transport.request("POST", target, to_bytes(body), with_content_type(body, {}))

    def run_status(self, id: str) -> WorkflowRun:
        """The state of a run and of its steps."""
        return parse_run(self._transport.request("GET", f"/v1/runs/{segment(id)}").json())

    def publish(self, channel: str, body: Body, *, latest: bool = False) -> str:
        """Sends an event to a channel's subscribers, and returns its id. With `latest`, it replaces earlier ones."""
        name, slash, path = channel.partition("/")
        target = f"/v1/channels/{segment(self._full_name(name) + slash + path)}"
        target = with_query(target, {"latest": "true" if latest else None})
        return str(self._transport.request("POST", target, to_bytes(body), {}).json()["id"])

    def purge(
        self,
        *,
        urls: Sequence[str] = (),
        prefixes: Sequence[str] = (),
        tags: Sequence[str] = (),
        functions: Sequence[str] = (),
    ) -> PurgeOutcome:
        """Drops each cached response of the namespace that matches any item, on all nodes."""
        # Not through `list`, which would split a single string into letters: the node refuses one.
        body = json.dumps({"urls": urls, "prefixes": prefixes, "tags": tags, "functions": functions}).encode()
        reply = self._transport.request("POST", self._purge_target(), body, {"content-type": "application/json"})
        return from_document(PurgeOutcome, reply.json())

    def database(self, name: str) -> Database:
        """A PostgreSQL database that a manifest defines."""
        return Database(self._transport, self._full_name(name))

    def keys(self, store: str = "default") -> KeyStore:
        """A key-value store. It needs no setup."""
        return KeyStore(self._transport, self._full_name(store))

    def objects(self, store: str = "default") -> ObjectStore:
        """A store of objects. It needs no setup."""
        return ObjectStore(self._transport, self._full_name(store))

    @abstractmethod
    def _full_name(self, name: str) -> str:
        """The name of a function or a store, as requests contain it."""

    @abstractmethod
    def _purge_target(self) -> str:
        """The path and query of a purge."""

    @abstractmethod
    def _workflow_path(self, name: str) -> str:
        """The path above the runs of a workflow."""


def split_request(
    body: Body, method: str = "POST", path: str = "/", headers: Mapping[str, str] | None = None
) -> tuple[dict[str, str], bytes, dict[str, str]]:
    """The query parameters, the content and the headers that pass a body and `RequestOptions` to the API."""
    return {"method": method, "path": path}, to_bytes(body), with_content_type(body, headers or {})


def function_reply(reply: Reply) -> Reply:
    """Only replies of functions name the node that ran them, so a function's own 404 is not taken for an error."""
    if "x-onrush-node" not in reply.headers:
        raise parse_error(reply.body, reply.status, reply.headers)
    return reply
