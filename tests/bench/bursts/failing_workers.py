"""A service refuses one of three workers, or does not answer it.

Each combination has its own cluster, because hanging calls would drive other functions away. Those with a low rate run
concurrently. The others run alone, because together they would overload the servers' core.
"""

import asyncio
import itertools
import math
import random
import re
import shlex
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from cluster import SERVER_CORE, Node, wait_until
from load import Figures

PROGRAM = Path(__file__).with_name("service_client.py")
BOOTSTRAP = """#!/bin/sh
for worker in n2 n3 n4; do
  case $PWD in */$worker/*) exec {command} $worker ;; esac
done
exit 1
"""
FAULTS = ["refused", "unanswered"]
NEEDING_SHARES = {"all": 1, "a third": 1 / 3}
BASELINE_SECONDS = 5
MAX_BASELINE_TURNS = 24
MAX_SHARE_CHANGE = 0.1
MIN_BASELINE_RATE = 4
CLIENT_TIMEOUT_SECONDS = 10
# The mended worker has its share again once it gets this part of what it got before the fault, for a whole window.
REGAINED_PART = 0.8
WINDOW_SECONDS = 2
MAX_RECOVERY_SECONDS = 90

# The fault, the calls a second, and how many of them need the service.
Combination = tuple[str, float, str]
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True)
class Call:
    sent: float
    ended: float
    # None if the call has failed.
    worker: str | None


EndCondition = Callable[[list[Call]], bool]


@dataclass
class Service:
    fault: str
    broken_worker: str | None = None

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            while worker := await reader.readline():
                if worker.decode().strip() != self.broken_worker:
                    writer.write(b"\n")
                elif self.fault == "refused":
                    return


@dataclass
class Client:
    """Calls the program in an open loop."""

    gateway: Node
    needing_share: float
    idle_connections: list[Connection] = field(default_factory=list)

    async def request(self, path: str) -> str | None:
        """Returns the worker, if the call has succeeded."""
        host, port = self.gateway.address("gateway").split(":")
        idle = self.idle_connections
        while idle and idle[-1][0].at_eof():
            idle.pop()[1].close()
        reader, writer = idle.pop() if idle else await asyncio.open_connection(host, port)
        writer.write(f"GET /function/app/{path} HTTP/1.1\r\nhost: {host}:{port}\r\n\r\n".encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        worker = re.search(r"x-onrush-node: (\w+)", head)
        if not head.startswith("HTTP/1.1 200") or not worker:
            writer.close()
            return None
        idle.append((reader, writer))
        return worker[1]

    async def call(self, path: str, calls: list[Call]) -> None:
        sent, worker = time.monotonic(), None
        with suppress(OSError, EOFError):
            worker = await asyncio.wait_for(self.request(path), CLIENT_TIMEOUT_SECONDS)
        calls.append(Call(sent, time.monotonic(), worker))

    async def send(self, rate: float, seconds: float, is_done: EndCondition | None = None) -> list[Call]:
        """Returns the calls in the order of their ends. `is_done` is asked once a second."""
        calls: list[Call] = []
        paths = random.Random(1)
        started = time.monotonic()
        async with asyncio.TaskGroup() as tasks:
            for number in range(round(rate * seconds)):
                await asyncio.sleep(started + number / rate - time.monotonic())
                if is_done and number % math.ceil(rate) == 0 and is_done(calls):
                    break
                tasks.create_task(self.call("service" if paths.random() < self.needing_share else "ping", calls))
        return calls


async def seconds_to_regain(client: Client, rate: float, worker: str, share: float) -> float:
    """Until the end of the first window in which the worker has its share."""
    started = time.monotonic()
    seconds = math.inf

    def has_share(calls: list[Call]) -> bool:
        nonlocal seconds
        now = time.monotonic()
        served = sum(call.worker == worker and call.ended > now - WINDOW_SECONDS for call in calls)
        if served >= REGAINED_PART * share * rate * WINDOW_SECONDS:
            seconds = now - started
        return seconds < math.inf

    await client.send(rate, MAX_RECOVERY_SECONDS, has_share)
    return seconds


async def find_preferred_worker(client: Client, rate: float) -> tuple[str, float]:
    """The worker with the most calls and its share, once two turns agree. Calls move while workers start."""
    previous_worker, previous_share = None, 0.0
    for _ in range(MAX_BASELINE_TURNS):
        calls = await client.send(max(rate, MIN_BASELINE_RATE), BASELINE_SECONDS)
        [(worker, served)] = Counter(call.worker for call in calls).most_common(1)
        share = served / len(calls)
        if worker and worker == previous_worker and abs(share - previous_share) <= MAX_SHARE_CHANGE:
            return worker, share
        previous_worker, previous_share = worker, share
    raise RuntimeError("no worker has a steady share of successful calls before the fault")


async def break_worker(client: Client, service: Service, rate: float, seconds: float) -> Figures:
    """An idle cluster prefers one worker for each program, so the fault hits that one."""
    worker, share = await find_preferred_worker(client, rate)
    service.broken_worker = worker
    calls = await client.send(rate, seconds)
    service.broken_worker = None

    failed = [call for call in calls if call.worker is None]
    if not failed:
        raise RuntimeError(f"no call has met the fault of {worker}, which had {share:.0%} of the calls")
    fifth = failed[4].ended if len(failed) >= 5 else math.inf
    late = sum(call.sent > fifth for call in failed)
    figures: Figures = {
        "share before the fault, %": share * 100,
        "failed": len(failed),
        "failed, sent after the fifth failure": late,
        "the same, % of all calls": late / len(calls) * 100,
    }
    if rate >= MIN_BASELINE_RATE:
        figures["share regained after, s"] = await seconds_to_regain(client, rate, worker, share)
    return figures


async def run_combination(gateway: Node, fault: str, rate: float, needing_share: float, seconds: float) -> Figures:
    service = Service(fault)
    with closing(await asyncio.start_server(service.serve, "127.0.0.1", 0, backlog=1024)) as server:
        command = shlex.join([sys.executable, "-S", "-c", PROGRAM.read_text(), str(server.sockets[0].getsockname()[1])])
        flags = ["--http", "--warm", "1", "--timeout", "2s"]
        await asyncio.to_thread(gateway.deploy_program, "app", BOOTSTRAP.format(command=command), *flags)
        return await break_worker(Client(gateway, needing_share), service, rate, seconds)


@contextmanager
def gateway_of_three_workers(binary: Path) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        nodes = [Node(binary, Path(directory, f"n{number}"), "", SERVER_CORE) for number in range(1, 5)]
        gateway, *workers = map(stack.enter_context, nodes)
        gateway.start("--voters", "1", "--roles", "gateway,control")
        for worker in workers:
            worker.start("--seed", gateway.addresses["peer"], "--roles", "gateway,worker")
        wait_until(lambda: sum(node["ready"] for node in gateway.status()["nodes"]) == len(nodes), "the workers")
        yield gateway


def run_together(binary: Path, combinations: Sequence[Combination], seconds: float) -> Figures:
    with ExitStack() as stack, ThreadPoolExecutor(len(combinations)) as pool:
        gateways = [stack.enter_context(gateway_of_three_workers(binary)) for _ in combinations]
        runs = {
            f"{fault}, {rate:g}/s, {needing}": pool.submit(
                asyncio.run, run_combination(gateway, fault, rate, NEEDING_SHARES[needing], seconds)
            )
            for gateway, (fault, rate, needing) in zip(gateways, combinations, strict=True)
        }
        return {f"{label}: {name}": figure for label, run in runs.items() for name, figure in run.result().items()}


def failing_worker(binary: Path, seconds: float = 300) -> Figures:
    """A service refuses one of three workers or does not answer it, at 0.5 and 200 calls a second. Takes 30 minutes."""
    figures = run_together(binary, list(itertools.product(FAULTS, [0.5], NEEDING_SHARES)), seconds)
    for combination in itertools.product(FAULTS, [200], NEEDING_SHARES):
        figures |= run_together(binary, [combination], seconds)
    return figures
