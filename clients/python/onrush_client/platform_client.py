"""The client that a function uses, at `ONRUSH_STATE_URL`."""

import os
import re
from typing import Unpack

from .base_client import BaseClient, function_reply, split_request
from .encoding import Body, segment
from .models import Reply, RequestOptions
from .transport import Transport

DEV_URL = "http://127.0.0.1:7070/v1"


class Platform(BaseClient):
    """The stores, functions and workflows that a function's manifest lists. It needs no credentials.

    `url` defaults to `ONRUSH_STATE_URL`. With the API of `onrush dev` as that URL, the same code runs outside of a
    function, in the namespace `default`. `timeout` is how many seconds the node may be silent. Threads can share it.
    """

    def __init__(self, url: str | None = None, *, timeout: float = 60) -> None:
        url = url or os.environ.get("ONRUSH_STATE_URL")
        if not url:
            raise ValueError(
                f"ONRUSH_STATE_URL is not set: outside of a function, set it to {DEV_URL} for `onrush dev`"
            )
        super().__init__(Transport(url.rstrip("/").removesuffix("/v1"), None, None, timeout))

    def invoke(self, name: str, body: Body = b"", **request: Unpack[RequestOptions]) -> Reply:
        """Calls a function and returns its reply, whatever the status. Raises an `ApiError` if there is no reply."""
        options, content, headers = split_request(body, **request)
        method, path = options["method"], options["path"]
        if not re.fullmatch(r"/[!-~]*", path):
            raise ValueError(f"invalid path {path!r}: expected a leading / and percent-encoding, such as /a%20b")

        target = f"/v1/functions/{segment(name)}{path}"
        with self._transport.open(method, target, content or None, headers, timeout=self._transport.timeout) as reply:
            return function_reply(self._transport.read(reply))

    def _full_name(self, name: str) -> str:
        # The node adds the function's namespace.
        return name

    def _purge_target(self) -> str:
        return "/v1/cache/purge"

    def _workflow_path(self, name: str) -> str:
        return f"/v1/workflows/{segment(name)}"
