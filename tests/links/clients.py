"""A client for each feature that keeps state. Every write has a new name, so a late one cannot undo another."""

import itertools
import json
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime

from linked_cluster import Node, RefusedError
from project import Project

# A node notices within about 5 s that it is behind. Until then, its local reads may be old.
LAG_SECONDS = 7


class WrongAnswerError(Exception):
    pass


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise WrongAnswerError(otherwise)


@dataclass
class Period:
    """The time in which answers must be current: from a while after the link broke, until it is mended."""

    broken: float = math.inf
    start: float = math.inf
    end: float = math.inf

    def __contains__(self, moment: float) -> bool:
        return self.start <= moment <= self.end


@dataclass(frozen=True)
class Write:
    name: str
    sent: float
    acknowledged: float


@dataclass
class Ledger:
    writes: list[Write] = field(default_factory=list)

    def add(self, name: str, sent: float) -> None:
        self.writes.append(Write(name, sent, time.time()))

    def newest(self, age_seconds: float = 0) -> list[Write]:
        """The last write that was acknowledged at least this long ago, if there is one."""
        limit = time.time() - age_seconds
        return [write for write in self.writes if write.acknowledged <= limit][-1:]


class Client:
    # Whether a node of the link may refuse all requests, because only the other one can serve them.
    may_be_refused = False
    # Whether a node that is not ready may answer from its old catalog.
    may_be_old = False

    def __init__(self, project: Project, period: Period) -> None:
        self.project = project
        self.period = period
        self.ledger = Ledger()
        self.serials = itertools.count()

    def new_name(self, node: Node) -> str:
        """The dot keeps one name from being a part of another."""
        return f"{node.name}-{next(self.serials)}."

    def step(self, node: Node) -> None:
        """Uses the feature once. Raises WrongAnswerError or RefusedError."""
        raise NotImplementedError

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        """What was acknowledged and has no effect yet."""
        yield from ()

    def faults(self) -> Iterator[str]:
        """What the journal of the functions shows to be wrong."""
        yield from ()

    def without_call(self, path: str) -> Iterator[str]:
        bodies = "".join(call["body"] for call in self.project.calls(path))
        names = (write.name for write in self.ledger.writes)
        return (f"{name} has caused no call of {path}" for name in names if name not in bodies)

    def with_old_call(self, path: str) -> Iterator[str]:
        bodies = "".join(call["body"] for call in self.project.calls(path))
        current = (write for write in self.ledger.writes if write.sent in self.period)
        return (f"{write.name} has caused a call of the replaced {path}" for write in current if write.name in bodies)


class Keys(Client):
    def step(self, node: Node) -> None:
        if time.time() in self.period:
            for write in self.ledger.newest(LAG_SECONDS):
                value = node.read(f"/v1/keys/data/{write.name}?consistency=local")
                expect(value == write.name, f"a local read of {write.name} returned {value}")
        for write in self.ledger.newest():
            value = node.read(f"/v1/keys/data/{write.name}")
            expect(value == write.name, f"a read of {write.name} returned {value}")
        name, sent = self.new_name(node), time.time()
        node.ask("PUT", f"/v1/keys/data/{name}", name)
        self.ledger.add(name, sent)

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        for node in nodes:
            page = node.document("GET", "/v1/keys/data?values=true&limit=1000&consistency=local")
            stored = {entry["key"] for entry in page["keys"] if entry["value"] == entry["key"]}
            yield from (f"{node.name} lacks {write.name}" for write in self.ledger.writes if write.name not in stored)


class Objects(Client):
    """Uploads with signed URLs, each of which has a trigger."""

    def step(self, node: Node) -> None:
        for write in self.ledger.newest():
            content = node.read(f"/v1/objects/files/kept/{write.name}")
            expect(content == write.name, f"a read of {write.name} returned {content}")
        name, sent = self.new_name(node), time.time()
        node.ask("PUT", node.document("POST", f"/v1/objects/files/kept/{name}?sign=PUT")["url"], name)
        self.ledger.add(name, sent)

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        yield from self.without_call("/uploaded-")
        for write, node in zip(self.ledger.writes, itertools.cycle(nodes)):
            if node.read(f"/v1/objects/files/kept/{write.name}") != write.name:
                yield f"{node.name} lacks {write.name}"

    def faults(self) -> Iterator[str]:
        return self.with_old_call("/uploaded-1")


class Deletions(Client):
    """Each node revokes a signed URL by deleting its object, which was stored before the link broke."""

    def __init__(self, project: Project, period: Period) -> None:
        super().__init__(project, period)
        self.urls: dict[str, str] = {}

    def store(self, node: Node) -> None:
        path = f"/v1/objects/files/revoked/{node.name}"
        node.ask("PUT", path, "private")
        self.urls[node.name] = node.document("POST", f"{path}?sign=GET")["url"]
        expect(node.read(self.urls[node.name]) == "private", "a signed URL does not work")

    def step(self, node: Node) -> None:
        sent = time.time()
        if sent in self.period:
            for write in self.ledger.newest(LAG_SECONDS):
                expect(node.read(self.urls[write.name]) is None, f"the URL of the deleted object {write.name} works")
        if sent > self.period.broken and all(write.name != node.name for write in self.ledger.writes):
            node.ask("DELETE", f"/v1/objects/files/revoked/{node.name}", may_be_missing=True)
            self.ledger.add(node.name, sent)

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        for write, node in itertools.product(self.ledger.writes, nodes):
            if node.read(self.urls[write.name]) is not None:
                yield f"{node.name} serves the deleted object {write.name}"


class AsyncCalls(Client):
    def step(self, node: Node) -> None:
        name, sent = self.new_name(node), time.time()
        function = "since-2" if sent in self.period else "since-1"
        node.ask("POST", f"/async-function/{function}/queued", name)
        self.ledger.add(name, sent)

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        return self.without_call("/queued")


class Workflows(Client):
    def step(self, node: Node) -> None:
        name, sent = self.new_name(node), time.time()
        node.ask("POST", "/v1/namespaces/default/workflows/flow/runs", name)
        self.ledger.add(name, sent)

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        return self.without_call("/last-step")

    def faults(self) -> Iterator[str]:
        return self.with_old_call("/step-1")


class Schedules(Client):
    may_be_old = True

    def step(self, node: Node) -> None:
        is_judged = time.time() in self.period
        names = {trigger["name"] for trigger in node.document("GET", "/v1/triggers")}
        expect(not is_judged or names == {"tick-2", "uploaded"}, f"the triggers are {sorted(names)}")

    def ticks(self, edition: int) -> list[float]:
        """When the runs of this edition's schedule were due."""
        times = (json.loads(call["body"])["time"] for call in self.project.calls(f"/tick-{edition}"))
        return [datetime.fromisoformat(text).timestamp() for text in times]

    def faults(self) -> Iterator[str]:
        if late := sum(due >= self.period.start for due in self.ticks(1)):
            yield f"the removed schedule has run {late} times"
        if not any(call["began"] in self.period for call in self.project.calls("/tick-2")):
            yield "the new schedule has not run while the link was broken"


def old_answers(node: Node) -> Iterator[str]:
    """What the node's gateway still serves of edition 1."""
    if node.document("GET", "/function/app")["edition"] != 2:
        yield "a call ran the replaced version"
    if node.document("GET", "/function/keyed")["secret"] != 2:
        yield "a call ran with the replaced secret"
    if node.read("/function/removed") is not None:
        yield "a call ran the removed function"


class Catalog(Client):
    may_be_old = True

    def step(self, node: Node) -> None:
        is_judged = time.time() in self.period
        old = list(old_answers(node))
        expect(not (is_judged and old), ", ".join(old))

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        return (f"on {node.name}, {old}" for node in nodes for old in old_answers(node))


class Secrets(Client):
    """Each node changes the catalog once, when it has had the time to notice the broken link."""

    may_be_old = True

    def step(self, node: Node) -> None:
        sent = time.time()
        if sent in self.period and all(write.name != node.name for write in self.ledger.writes):
            try:
                self.project.set_secret(node, node.name, 1)
            except RuntimeError as error:
                raise RefusedError(str(error).splitlines()[-1]) from error
            self.ledger.add(node.name, sent)
        for write in self.ledger.newest(LAG_SECONDS):
            expect(write.name in self.names(node), f"the secret {write.name} is missing")

    def names(self, node: Node) -> set[str]:
        return {secret["name"] for secret in node.document("GET", "/v1/secrets")}

    def lost(self, nodes: list[Node]) -> Iterator[str]:
        for node in nodes:
            missing = {write.name for write in self.ledger.writes} - self.names(node)
            yield from (f"{node.name} lacks the secret {name}" for name in missing)


class Concurrency(Client):
    """Compares only answered calls, because an HTTP server goes on with a call that has timed out."""

    may_be_refused = True
    may_be_old = True

    def __init__(self, project: Project, period: Period) -> None:
        super().__init__(project, period)
        self.runs: list[tuple[float, float]] = []

    def step(self, node: Node) -> None:
        is_judged = time.time() in self.period
        call = node.document("GET", "/function/single/alone")
        self.runs.append((call["began"], call["ended"]))
        expect(not is_judged or call["secret"] == 2, "a call ran with the replaced secret")

    def faults(self) -> Iterator[str]:
        if overlaps := sum(began < ended for (_, ended), (began, _) in itertools.pairwise(sorted(self.runs))):
            yield f"{overlaps} calls ran beside another one, with `concurrency = 1`"


class Purges(Client):
    """Only one node purges, so that the others depend on hearing of it."""

    def __init__(self, project: Project, period: Period, purger: Node) -> None:
        super().__init__(project, period)
        self.purger = purger

    def step(self, node: Node) -> None:
        purges = self.ledger.newest(LAG_SECONDS) if time.time() in self.period else []
        made = node.document("GET", "/cached")["ended"]
        for purge in purges:
            expect(made >= purge.sent, f"a response has outlived its purge by {time.time() - purge.sent:.0f} s")
        if node is self.purger:
            sent = time.time()
            node.ask("POST", "/v1/cache/purge", '{"functions": ["keyed"]}')
            self.ledger.add("purge", sent)
