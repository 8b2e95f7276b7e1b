"""The client of a node's API, for deploys, calls and logs."""

import codecs
import hashlib
import json
import os
from collections.abc import Generator
from pathlib import Path
from typing import Self, Unpack

from .base_client import BaseClient, function_reply, split_request
from .encoding import Body, segment, with_query
from .errors import parse_error
from .models import (
    AsyncCall,
    Deployment,
    Function,
    FunctionSettings,
    LogLine,
    Reply,
    RequestOptions,
    WorkflowRun,
    from_document,
    parse_function,
    parse_run,
)
from .transport import Transport

DEFAULT_API = "127.0.0.1:7070"


class Client(BaseClient):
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
        super().__init__(Transport(api, token and token.strip().removeprefix("\ufeff"), ca, timeout))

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

    def invoke(self, name: str, body: Body = b"", **request: Unpack[RequestOptions]) -> Reply:
        """Calls a function and returns its reply, whatever the status. Raises an `ApiError` if there is no reply."""
        function, has_qualifier, qualifier = name.partition("@")
        if has_qualifier and not qualifier:
            raise ValueError(f"invalid name {name!r}: expected a version or an alias after @")
        query, content, headers = split_request(body, **request)
        target = with_query(f"{self._function_path(function)}/invoke", {**query, "qualifier": qualifier or None})
        with self._transport.open("POST", target, content, headers, timeout=self._transport.timeout) as response:
            return function_reply(self._transport.read(response))

    def cancel(self, id: str) -> AsyncCall:
        """Ends an asynchronous call that waits or runs."""
        return from_document(AsyncCall, self._transport.request("DELETE", f"/v1/calls/{segment(id)}").json())

    def cancel_run(self, id: str) -> WorkflowRun:
        """Cancels a run of a workflow, and its calls."""
        return parse_run(self._transport.request("DELETE", f"/v1/runs/{segment(id)}").json())

    def resume_run(self, id: str) -> WorkflowRun:
        """Starts the failed step of a run again."""
        return parse_run(self._transport.request("POST", f"/v1/runs/{segment(id)}/resume").json())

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

    def _full_name(self, name: str) -> str:
        return name if "." in name else f"{name}.{self.namespace}"

    def _purge_target(self) -> str:
        return with_query("/v1/cache/purge", {"namespace": self.namespace})

    def _workflow_path(self, name: str) -> str:
        workflow, _, namespace = self._full_name(name).partition(".")
        return f"/v1/namespaces/{segment(namespace)}/workflows/{segment(workflow)}"

    def _function_path(self, name: str) -> str:
        function, _, namespace = self._full_name(name).partition(".")
        return f"/v1/namespaces/{segment(namespace)}/functions/{segment(function)}"


def _read_token(file: Path) -> str:
    """Also reads UTF-16, which `>` in Windows PowerShell writes."""
    data = file.read_bytes()
    return data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
