"""The errors of the client, with a class for each code of the API."""

import json
from email.message import Message


class OnrushError(Exception):
    """The base of all errors of this package. Invalid arguments raise `ValueError` instead."""


class TransportError(OnrushError):
    """The connection failed. If `sent` is true, the request may have taken effect."""

    def __init__(self, message: str, sent: bool = True) -> None:
        super().__init__(message)
        self.sent = sent


class CallPending(OnrushError):
    """An asynchronous call has not ended in the time that the caller waited. It goes on."""

    def __init__(self, id: str, state: str) -> None:
        super().__init__(id, state)
        self.id = id
        self.state = state

    def __str__(self) -> str:
        return f"the call {self.id} has not ended: it is {self.state}"


class ApiError(OnrushError):
    """The cluster refused a request, or a call failed. Codes that this version does not know have no subclass."""

    code: str = "unknown"
    """The code of the API; `unknown` if the response is not from Onrush, such as the error page of a proxy."""
    status: int | None = None
    """The HTTP status; none for an error within a stream."""
    retry_after: int | None = None
    """Seconds after which the request may be repeated."""
    invocation: str | None = None
    """The id of the call, as in the logs."""
    origin: str | None = None
    """For calls: `platform` or `function`."""
    outcome_unknown: bool = False
    """Whether the cluster reports that the request may have taken effect."""
    sqlstate: str | None = None
    """For databases: PostgreSQL's code, such as `23505`."""
    constraint: str | None = None
    """For databases: the constraint that was violated."""
    detail: str | None = None
    """For databases: PostgreSQL's explanation."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class BadRequest(ApiError):
    """The request can never succeed as it was sent."""

    code = "bad_request"


class Unauthenticated(ApiError):
    """The token is missing, wrong, expired or revoked."""

    code = "unauthenticated"


class Forbidden(ApiError):
    """The token lacks the permission, or the function's manifest does not list the target."""

    code = "forbidden"


class NotFound(ApiError):
    """The function, version, call or object does not exist."""

    code = "not_found"


class Conflict(ApiError):
    """A condition does not hold, an idempotency key belongs to another request, or the call was cancelled."""

    code = "conflict"


class TooLarge(ApiError):
    """A body exceeds its limit, or a quota is used up."""

    code = "too_large"


class RateLimited(ApiError):
    """The client exceeds its own limit."""

    code = "rate_limited"


class Overloaded(ApiError):
    """The cluster's queues are full; nothing ran."""

    code = "overloaded"


class Unavailable(ApiError):
    """No node can serve the request at present."""

    code = "unavailable"


class Behind(ApiError):
    """The node does not have the latest deploy yet; nothing ran."""

    code = "behind"


class DeadlineExceeded(ApiError):
    """The timeout of the call passed."""

    code = "deadline_exceeded"


class OutcomeUnknown(ApiError):
    """A node failed, and the request may have taken effect."""

    code = "outcome_unknown"


class FunctionFailed(ApiError):
    """The function trapped, crashed or sent an invalid reply."""

    code = "function_failed"


class Internal(ApiError):
    """A bug in Onrush."""

    code = "internal"


_BY_CODE = {error.code: error for error in ApiError.__subclasses__()}


def parse_error(body: bytes, status: int | None = None, headers: Message | None = None) -> ApiError:
    """The error that a response or a line of a stream stands for."""
    try:
        document = json.loads(body)
        # The `code` of a database's error is PostgreSQL's, if there is one.
        code, message = str(document["reason" if "reason" in document else "code"]), str(document["message"])
    except (ValueError, KeyError, TypeError):
        document, code, message = {}, ApiError.code, f"status {status}: {body[:200].decode(errors='replace')}"
    error = _BY_CODE.get(code, ApiError)(message)
    error.code = code
    error.status = status
    error.invocation = document.get("invocation")
    error.origin = document.get("origin")
    error.sqlstate = document.get("code") if document.get("code") != code else None
    error.constraint = document.get("constraint")
    error.detail = document.get("detail")
    error.outcome_unknown = code == OutcomeUnknown.code or document.get("outcome") == "unknown"
    retry_after = headers.get("retry-after", "") if headers else ""
    error.retry_after = int(retry_after) if retry_after.isdecimal() else None
    return error
