"""What the API returns. Times with `_ms` are milliseconds since the epoch."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from email.message import Message
from typing import TYPE_CHECKING, Any, Literal, TypedDict, TypeVar

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

Model = TypeVar("Model", bound="DataclassInstance")


def from_document(model: type[Model], document: Mapping[str, Any]) -> Model:
    """Ignores members that newer nodes add. The API leaves out optional members, which become none."""
    return model(**{field.name: document.get(field.name) for field in fields(model)})


class FlowLimits(TypedDict, total=False):
    """How fast asynchronous calls start, such as `200/s`, and how many run concurrently."""

    rate: str
    concurrency: int


class QueueLimits(FlowLimits, total=False):
    """The limits for all asynchronous calls of a function, and for those of each key."""

    per_key: FlowLimits


class FunctionSettings(TypedDict, total=False):
    """The settings of the manifest, with the same defaults. Times and sizes are text: `5s`, `128MiB`."""

    runtime: str
    timeout: str
    memory: str
    concurrency: int
    reuse: int
    streaming: bool
    idempotent: bool
    environment: dict[str, str]
    secrets: Sequence[str]
    egress: Sequence[str]
    stores: Sequence[str]
    calls: Sequence[str]
    workflows: Sequence[str]
    http: bool
    instance_concurrency: int
    warm: int
    freeze: bool
    command: str
    handler: str
    ready: str
    affinity: dict[Literal["cookie", "header"], str]
    port: int
    user: str
    retries: int
    max_age: str
    on_success: str
    on_failure: str
    queue: QueueLimits
    annotations: dict[str, str]


class RequestOptions(TypedDict, total=False):
    """The request that a function gets; by default `POST /`."""

    method: str
    path: str
    """May have a query. The function gets it unchanged, so it must be percent-encoded."""
    headers: Mapping[str, str] | None


@dataclass(frozen=True)
class Function:
    """A function with the settings of its newest version. `changed_revision` is that of its last change."""

    name: str
    namespace: str
    changed_revision: int
    version: int
    revision: int
    release: int | None
    created_ms: int
    digest: str
    size: int
    settings: FunctionSettings
    """As `deploy` takes them. Those that the function does not set are left out."""


def parse_function(document: Mapping[str, Any]) -> Function:
    """The API has the settings beside the other members."""
    settings = {name: document[name] for name in FunctionSettings.__annotations__ if document.get(name) is not None}
    return from_document(Function, {**document, "settings": settings})


@dataclass(frozen=True)
class Deployment:
    """The outcome of a deploy."""

    function: Function
    changed: bool
    """False if the function had this code and these settings already."""
    not_ready: dict[str, str]
    """The live nodes that cannot run the function yet, each with the reason."""


@dataclass(frozen=True)
class Reply:
    """What a function answered, with any status. Names of headers are case-insensitive."""

    status: int
    headers: Message
    body: bytes

    @property
    def ok(self) -> bool:
        """Whether the status is below 400."""
        return self.status < 400

    @property
    def invocation(self) -> str:
        """The id of the call, as in the logs."""
        return self.headers.get("x-onrush-invocation", "")

    @property
    def text(self) -> str:
        """The body in the charset of its `content-type`, or UTF-8."""
        return self.body.decode(self.headers.get_content_charset("utf-8"))

    def json(self) -> Any:
        """The body as JSON."""
        return json.loads(self.body)


@dataclass(frozen=True)
class AsyncCall:
    """The state of an asynchronous call. `status` is that of the function's last reply."""

    id: str
    function: str
    namespace: str
    state: Literal["waiting", "running", "finished", "cancelled", "dead"]
    attempts: int
    accepted_ms: int
    due_ms: int | None
    ended_ms: int | None
    status: int | None
    reason: str | None
    why: str | None


@dataclass(frozen=True)
class RunStep:
    """A step of a run, numbered from 1. A resumed step appears once per attempt."""

    number: int
    action: str
    state: Literal["pending", "running", "finished", "failed", "cancelled"]
    why: str | None


@dataclass(frozen=True)
class WorkflowRun:
    """The state of a workflow's run. `reason` and `why` explain a failure."""

    id: str
    workflow: str
    namespace: str
    state: Literal["running", "finished", "failed", "cancelled"]
    started_ms: int
    ended_ms: int | None
    reason: str | None
    why: str | None
    steps: list[RunStep]


def parse_run(document: Mapping[str, Any]) -> WorkflowRun:
    steps = [from_document(RunStep, step) for step in document.get("steps", [])]
    return from_document(WorkflowRun, {**document, "steps": steps})


@dataclass(frozen=True)
class LogLine:
    """A line that a function wrote, or that the platform wrote about it."""

    at_ms: int
    node: str
    version: int
    invocation: str | None
    stream: Literal["stdout", "stderr", "platform"]
    text: str


@dataclass(frozen=True)
class Value:
    """The value of a key, and the revision that wrote it."""

    data: bytes
    revision: int

    @property
    def text(self) -> str:
        """The value as UTF-8."""
        return self.data.decode()

    def json(self) -> Any:
        """The value as JSON."""
        return json.loads(self.data)


@dataclass(frozen=True)
class KeyInfo:
    """A key in a list, without its value."""

    key: str
    revision: int
    size: int
    expires_ms: int | None


@dataclass(frozen=True)
class ObjectInfo:
    """An object in a list. `digest` is the sha256 of its content."""

    key: str
    size: int
    type: str
    digest: str
    modified_ms: int
    expires_ms: int | None


@dataclass(frozen=True)
class PurgeOutcome:
    """The nodes that have dropped the entries, and those that will when they are in contact again."""

    confirmed: list[str]
    unconfirmed: list[str]


@dataclass(frozen=True)
class SignedUrl:
    """`url` is a path with a query, for any gateway of the cluster. `expires` is a time of RFC 3339."""

    url: str
    expires: str
