"""One case: a new cluster, whose link breaks while clients use it and the catalog changes."""

import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import clients
from clients import LAG_SECONDS, Client, Period, WrongAnswerError
from linked_cluster import LEADERS, Link, Node, RefusedError
from node_process import wait_until
from project import Project
from subscribers import CHANNELS, Channels

GRACE_SECONDS = 15
# Each client goes on for at least this long and this many steps at each node, also on a busy machine.
JUDGED_SECONDS = 6
JUDGED_STEPS = 2
PAUSE_SECONDS = 1.5
# A gateway notices a broken link within 8 s, and closes subscribers 15 s later.
SUBSCRIBER_SECONDS = 30
# The event of an object can be a minute late.
RECOVERY_SECONDS = 90


@dataclass
class Result:
    # The steps of clients at ready nodes, in the judged period.
    answered: int = 0
    refused: int = 0
    unready: list[str] = field(default_factory=list)
    dropped_packets: int = 0
    # From the break until answers must show the changes of the catalog.
    grace_seconds: float = 0
    faults: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Step:
    client: Client
    node: Node
    began: float
    was_ready: bool
    refusal: str | None


def remaining(find: Callable[[], Iterable[str]], seconds: float) -> list[str]:
    """What `find` still finds after this time. Returns as soon as it finds nothing."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            found = list(find())
        except RefusedError as error:
            found = [str(error)]
        if not found or time.monotonic() > deadline:
            return found
        time.sleep(1)


class Trial:
    def __init__(self, link: Link, nodes: dict[str, Node], root: Path) -> None:
        self.link = link
        self.nodes = nodes
        # A voter whose links stay intact.
        self.witness = next(node for node in nodes.values() if node.name not in link.ends)
        self.project = Project(root)
        self.period = Period()
        # For answers that depend on the changes of the catalog. It starts later if those were slow.
        self.changed = Period()
        self.result = Result()
        self.steps: list[Step] = []
        self.stop = threading.Event()
        self.channels = Channels(self.project, self.period)
        self.deletions = clients.Deletions(self.project, self.period)
        self.clients: list[Client] = [
            self.channels,
            self.deletions,
            clients.Keys(self.project, self.period),
            clients.Secrets(self.project, self.period),
            clients.Purges(self.project, self.period, nodes[link.first]),
            clients.Objects(self.project, self.changed),
            clients.AsyncCalls(self.project, self.changed),
            clients.Workflows(self.project, self.changed),
            clients.Schedules(self.project, self.changed),
            clients.Catalog(self.project, self.changed),
            clients.Concurrency(self.project, self.changed),
        ]

    def play(self) -> Result:
        self.prepare()
        pairs = [(client, node) for client in self.clients for node in self.nodes.values()]
        with ThreadPoolExecutor(len(pairs) + 3) as pool:
            try:
                users = [pool.submit(self.keep_using, *pair, index / len(pairs)) for index, pair in enumerate(pairs)]
                time.sleep(PAUSE_SECONDS)
                self.link.cut(self.nodes)
                self.period.broken = time.time()
                self.period.start = self.period.broken + GRACE_SECONDS
                changes = [pool.submit(self.change, *change) for change in self.changes()]
                self.wait_for_changes()
                for user in users:
                    user.result()
            finally:
                self.stop.set()
            self.report(self.channels, remaining(self.channels.missed, SUBSCRIBER_SECONDS))
            self.period.end = self.changed.end = time.time()
            self.result.dropped_packets = self.link.mend()
            for change in changes:
                change.result()
        self.judge_steps()
        self.judge_recovery()
        return self.result

    def prepare(self) -> None:
        founder = self.nodes["stores"]
        self.project.set_secret(founder, "key", 1)
        self.project.deploy_lasting(founder)
        founder.ask("PUT", "/v1/keys/first/a", "first")
        founder.ask("PUT", "/v1/objects/first/a", "first")
        founder.ask("POST", "/async-function/keyed", "first")
        self.project.deploy(founder, 1)
        for node in self.nodes.values():
            self.deletions.store(node)
            self.channels.subscribe(node)
        wait_until(lambda: len(self.channels.subscriptions) >= len(CHANNELS) * len(self.nodes), "the subscribers")
        wait_until(lambda: founder.leaders() == LEADERS, f"the leaders {LEADERS}", 30)

    def changes(self) -> list[tuple[Callable[[Node], object], str]]:
        """Each change of the catalog, and the node that is asked first."""
        return [
            (lambda node: self.project.deploy(node, 2), self.link.first),
            (lambda node: self.project.set_secret(node, "key", 2), self.link.second),
            (self.project.remove_function, self.link.second),
        ]

    def change(self, make: Callable[[Node], object], role: str) -> None:
        """If the node refuses, asks the witness."""
        try:
            make(self.nodes[role])
        except (RuntimeError, RefusedError) as error:
            print(f"{role} has refused a change: {error}", flush=True)
            make(self.witness)

    def wait_for_changes(self) -> None:
        """A command may wait for the node that is behind, so the changes count from when another node shows them."""
        if missing := remaining(self.missing_changes, 90):
            raise TimeoutError(f"the catalog has not changed within 90 s: {', '.join(missing)}")
        self.changed.start = max(self.period.start, time.time() + LAG_SECONDS)
        self.result.grace_seconds = self.changed.start - self.period.broken

    def missing_changes(self) -> set[str]:
        names = {function["name"] for function in self.witness.document("GET", "/v1/namespaces/default/functions")}
        missing = names ^ {"app", "keyed", "single", "since-1", "since-2"}
        secrets = {call["secret"] for call in self.project.calls("/")}
        return missing if 2 in secrets else missing | {"the secret"}

    def keep_using(self, client: Client, node: Node, phase: float) -> None:
        self.stop.wait(phase * PAUSE_SECONDS)
        judged = 0
        while not self.stop.is_set() and (judged < JUDGED_STEPS or time.time() < self.changed.start + JUDGED_SECONDS):
            began = time.time()
            judged += began in client.period
            was_ready = began in client.period and node.is_ready()
            refusal = None
            try:
                client.step(node)
            except RefusedError as error:
                refusal = str(error)
                print(f"{time.strftime('%T', time.gmtime(began))} {node.name}: {refusal}", flush=True)
            except WrongAnswerError as error:
                if not client.may_be_old or (was_ready and node.is_ready()):
                    self.report(client, [f"on {node.name}, {error}"])
            self.steps.append(Step(client, node, began, was_ready, refusal))
            self.stop.wait(PAUSE_SECONDS)

    def report(self, client: Client, faults: Iterable[str]) -> None:
        self.result.faults += [f"{type(client).__name__}: {fault}" for fault in faults]

    def judge_steps(self) -> None:
        judged = [step for step in self.steps if step.began in step.client.period]
        self.result.unready = sorted({step.node.name for step in judged if not step.was_ready})
        for name in set(self.result.unready) - set(self.link.ends):
            self.result.faults.append(f"{name} was not ready, although its links are intact")
        for client in self.clients:
            for node in self.nodes.values():
                steps = [step for step in judged if step.client is client and step.node is node and step.was_ready]
                refusals = [step.refusal for step in steps if step.refusal]
                self.result.refused += len(refusals)
                self.result.answered += len(steps) - len(refusals)
                is_excused = client.may_be_refused and node.name in self.link.ends
                if len(refusals) == len(steps) >= JUDGED_STEPS and not is_excused:
                    self.report(client, [f"{node.name} was ready, but has refused everything: {refusals[-1]}"])

    def judge_recovery(self) -> None:
        nodes = list(self.nodes.values())
        self.result.faults += remaining(lambda: (f"{it.name} stays unready" for it in nodes if not it.is_ready()), 30)
        deadline = time.monotonic() + RECOVERY_SECONDS
        for client in self.clients:
            self.report(client, remaining(lambda client=client: client.lost(nodes), deadline - time.monotonic()))
            self.report(client, client.faults())
