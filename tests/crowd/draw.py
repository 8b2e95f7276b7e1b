"""A draw for prizes among visitors who leave or set their own timeout, while workers are drained and killed."""

import asyncio
import collections
import contextlib
import http.client
import itertools
import json
import os
import random
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from node_process import NodeProcess, wait_until

# A visitor's entry and the stock change together. The mail follows each entry, unless its worker is killed.
SCRIPT = """
export default {
  async fetch(request, { DRAW }, context) {
    const query = new URL(request.url).searchParams;
    const visitor = query.get("visitor");
    if (visitor === null) return new Response("ready");

    const prize = [
      { put: `entry/${visitor}`, value: "won", ifAbsent: true },
      { increment: "stock", amount: -1, min: 0 },
    ];
    const hasWon = query.has("lucky") && (await DRAW.atomic(prize)) !== null;
    if (!hasWon) await DRAW.put(`entry/${visitor}`, "lost");
    const delay = new Promise((resolve) => setTimeout(resolve, Number(query.get("delay"))));
    context.waitUntil(delay.then(() => DRAW.put(`mail/${visitor}`, "sent")));
    return new Response(hasWon ? "won" : "lost");
  },
};
"""

WORKERS = 2

# More visitors are lucky than there are prizes, so that the stock ends late in the run.
LUCKY_PER_PRIZE = 1.5

# Some mails take longer than a node needs to leave the cluster.
SLOW_MAIL_SHARE = 0.05
SLOW_MAIL_MS = 4_000
MAIL_MS = 20

# Longer than the function's own timeout.
PATIENCE_SECONDS = 40


def drain(worker: NodeProcess) -> None:
    """The command promises that the node may be stopped."""
    worker.run("node", "drain", worker.name)
    worker.kill()


def scale_in(worker: NodeProcess) -> None:
    if code := worker.stop():
        raise RuntimeError(f"{worker.name} exited with {code}")


# In each round, one worker is taken away. Only a kill may lose its work.
ROUNDS = [NodeProcess.kill, drain, NodeProcess.kill, scale_in]


@dataclass
class Visit:
    number: int
    is_lucky: bool
    # The worker that is killed in its round.
    killed: str | None
    # The body and the node of a successful response.
    told: str | None = None
    node: str | None = None


def port_of(node: NodeProcess, listener: str) -> int:
    return int(node.addresses[listener].rpartition(":")[2])


def get(node: NodeProcess, listener: str, path: str) -> bytes:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(node, listener), timeout=60)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read()


def is_idle(worker: NodeProcess) -> bool:
    lines = get(worker, "api", "/metrics").decode().splitlines()
    return all(f"onrush_worker_{gauge}_calls 0" in lines for gauge in ("running", "queued"))


def read_keys(node: NodeProcess) -> dict[str, str]:
    keys: dict[str, str] = {}
    after = ""
    while True:
        page = json.loads(get(node, "api", f"/v1/keys/draw?values=true&limit=1000{after}"))
        keys.update((entry["key"], entry["value"]) for entry in page["keys"])
        if not page["more"]:
            return keys
        after = f"&after={page['keys'][-1]['key']}"


class Crowd:
    """Of three visitors, one waits, one leaves at a random moment, and one sends a random timeout."""

    def __init__(self, rate: int) -> None:
        self.rate = rate
        self.ports: list[int] = []
        self.usual_seconds = 0.01
        self.outcomes: collections.Counter[str] = collections.Counter()

    async def play(self, visits: list[Visit], victim: NodeProcess, take_away: Callable[[NodeProcess], None]) -> None:
        async def disturb() -> None:
            # As a load balancer does.
            self.ports.remove(port_of(victim, "gateway"))
            await asyncio.to_thread(take_away, victim)

        started = time.monotonic()
        async with asyncio.TaskGroup() as tasks:
            for index, visit in enumerate(visits):
                await asyncio.sleep(started + index / self.rate - time.monotonic())
                tasks.create_task(self.visit(visit))
                if index == len(visits) // 2:
                    tasks.create_task(disturb())

    async def visit(self, visit: Visit) -> None:
        kind = ("waits", "leaves", "sets a timeout")[visit.number % 3]
        moment = random.uniform(0, 1.5 * self.usual_seconds)
        delay = SLOW_MAIL_MS if random.random() < SLOW_MAIL_SHARE else MAIL_MS
        query = f"visitor={visit.number}&delay={delay}{'&lucky' if visit.is_lucky else ''}"
        request = f"POST /function/draw?{query} HTTP/1.1\r\nhost: draw\r\nconnection: close\r\ncontent-length: 0\r\n"
        if kind == "sets a timeout":
            request += f"x-onrush-timeout: {max(1, round(moment * 1000))}\r\n"

        started = time.monotonic()
        response = await self.send(f"{request}\r\n".encode(), moment if kind == "leaves" else PATIENCE_SECONDS)
        head, _, body = response.decode().partition("\r\n\r\n")
        status = head[9:12] or "no response"
        self.outcomes[f"{kind}: {status}"] += 1
        if status != "200":
            return

        headers = dict(line.partition(": ")[::2] for line in head.split("\r\n"))
        visit.node = headers.get("x-onrush-node")
        visit.told = next((word for word in ("won", "lost") if word in body), None)
        if kind == "waits":
            self.usual_seconds += (time.monotonic() - started - self.usual_seconds) / 20

    async def send(self, request: bytes, patience_seconds: float) -> bytes:
        """Empty if the visitor has left, or its connection has failed."""
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", random.choice(self.ports))
            with contextlib.closing(writer):
                writer.write(request)
                async with asyncio.timeout(patience_seconds):
                    return await reader.read()
        except OSError:
            return b""


def check_draw(visits: list[Visit], keys: dict[str, str], prizes: int) -> list[str]:
    entered = [visit for visit in visits if f"entry/{visit.number}" in keys]
    winners = sum(keys[f"entry/{visit.number}"] == "won" for visit in entered)
    stock = int(keys["stock"])
    unmailed = [visit for visit in entered if f"mail/{visit.number}" not in keys]
    print(f"{len(entered)} entries, {winners} winners and {stock} in stock; {len(unmailed)} mails were not sent")

    faults = []
    if winners + stock != prizes or winners != min(prizes, sum(visit.is_lucky for visit in entered)):
        faults.append(f"{winners} winners and {stock} in stock, of {prizes} prizes")
    for visit in visits:
        entry = keys.get(f"entry/{visit.number}")
        if visit.told not in (None, entry):
            faults.append(f"a visitor was told {visit.told}, and has the entry {entry}")
    for visit in unmailed:
        if visit.killed is None:
            faults.append("a mail was lost in a round without a kill")
        elif visit.node not in (None, visit.killed):
            faults.append("a mail was lost on a worker that was not killed")
    if sum(visit.told is not None for visit in visits) < len(visits) / 4:
        faults.append("too few visitors got a response; is the machine busy?")
    return faults


def play_draw(binary: Path, engine: str, visitors: int, prizes: int, rate: int) -> list[str]:
    """One lasting node has the keys, and ephemeral nodes run the calls. Visitors use the gateways of all."""
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # Otherwise each new worker would compile the engine.
        if "ONRUSH_CODE_CACHE" not in os.environ:
            os.environ["ONRUSH_CODE_CACHE"] = str(work / "compiled-code")
            stack.callback(os.environ.pop, "ONRUSH_CODE_CACHE")
        deno = os.environ.get("ONRUSH_DENO")
        (work / "node.toml").write_text(f"deno = {json.dumps(deno)}\n" if deno else "")
        (work / "draw.js").write_text(SCRIPT)

        def start(name: str, *flags: str) -> NodeProcess:
            node = stack.enter_context(NodeProcess(binary, work / name, "--insecure", "--config", f"{work}/node.toml"))
            node.start(*flags)
            return node

        lasting = start("lasting", "--roles", "gateway,control", "--voters", "1")
        new_workers = (start(f"w{n}", "--ephemeral", "--seed", lasting.addresses["peer"]) for n in itertools.count(1))
        workers = [next(new_workers)]
        workers[0].run("deploy", "draw", "--js", str(work / "draw.js"), "--engine", engine, "--store", "draw")
        lasting.run("kv", "set", "stock", str(prizes), "--store", "draw")

        crowd = Crowd(rate)
        visits: list[Visit] = []
        faults = []
        for number, take_away in enumerate(ROUNDS):
            workers.extend(itertools.islice(new_workers, WORKERS - len(workers)))
            wait_until(lambda: all(get(it, "gateway", "/function/draw") == b"ready" for it in workers), "the workers")
            crowd.ports = [port_of(node, "gateway") for node in (lasting, *workers)]
            victim = workers.pop(0)
            killed = victim.name if take_away is NodeProcess.kill else None
            numbers = range(len(visits), visitors * (number + 1) // len(ROUNDS))
            arriving = [Visit(it, random.random() < LUCKY_PER_PRIZE * prizes / visitors, killed) for it in numbers]

            asyncio.run(crowd.play(arriving, victim, take_away))
            # The next kill must not hit the work of this round.
            wait_until(lambda: all(map(is_idle, workers)), "the end of all calls", PATIENCE_SECONDS)
            visits += arriving
            served = sum(visit.node == victim.name for visit in arriving)
            print(f"{engine}: {take_away.__name__} of {victim.name}, which has answered {served} visitors", flush=True)
            faults += [] if served else [f"{victim.name} was taken away without having served a visitor"]

        print(f"{engine}: {dict(sorted(crowd.outcomes.items()))}")
        return [f"{engine}: {fault}" for fault in faults + check_draw(visits, read_keys(lasting), prizes)]
