"""Cases with asynchronous calls: a backlog beside synchronous calls, and rate limits."""

import bisect
import http.server
import threading
import time
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import cluster, wait_until
from components import ALLOW_LOOPBACK, FETCH, WORK
from load import Figures, enqueue, hey, p99_millis, successes, wrk


def backlog(binary: Path) -> Figures:
    """200 synchronous calls per second, alone and while calls of 5 ms drain from a backlog of the same namespace."""
    with cluster(binary, 1) as [node]:
        node.deploy_component("page", WORK)
        node.deploy_component("job", WORK)
        page = node.url("/function/page?us=500")
        paced = ["-z", "10s", "-c", "1", "-q", "200"]
        # The share of the core that the synchronous calls leave, in jobs per second.
        free_capacity = wrk(node.url("/function/job?us=5000"), 8, 3) * (1 - 200 / wrk(page, 8, 3))
        alone = hey(page, *paced)

        node.run("queue", "pause", "job")
        enqueue(node.url("/async-function/job?us=5000"), 10_000)
        node.run("queue", "resume", "job")
        wait_until(lambda: node.metric("onrush_calls_ended_total") > 100, "the first jobs")

        started, ended_before = time.monotonic(), node.metric("onrush_calls_ended_total")
        beside = hey(page, *paced)
        drain_rate = (node.metric("onrush_calls_ended_total") - ended_before) / (time.monotonic() - started)
    return {
        "p99 alone, ms": p99_millis(alone),
        "p99 beside the backlog, ms": p99_millis(beside),
        "synchronous calls/s beside it": len(successes(beside)) / 10,
        "drain, % of the free capacity": drain_rate / free_capacity * 100,
    }


@contextmanager
def recording_server(arrivals: dict[str, list[float]]) -> Iterator[str]:
    """Stands for a database: records when requests arrive, by path. Yields its URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            arrivals[self.path].append(time.monotonic())
            self.send_response_only(204)
            self.end_headers()

    class Server(http.server.ThreadingHTTPServer):
        # With the default of 5, the kernel drops concurrent connects, and their calls arrive seconds late.
        request_queue_size = 1024

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def keyed(binary: Path) -> Figures:
    """100,000 calls of one key with a limit of 200/s on three nodes. The leader is killed after 20 s."""
    arrivals: dict[str, list[float]] = defaultdict(list)
    with cluster(binary, 3, ALLOW_LOOPBACK) as nodes, recording_server(arrivals) as database:
        nodes[0].deploy_component("mail", FETCH, "--egress", database, "--queue-rate-per-key", "200/s")
        path = f"/async-function/mail/fetch?{database}"
        enqueue(nodes[0].url(f"{path}/large"), 100_000, "-H", "x-onrush-key: large")

        def wait_of_another_key(number: int) -> float:
            headers = {"x-onrush-key": f"small{number}"}
            sent = time.monotonic()
            urllib.request.urlopen(urllib.request.Request(nodes[0].url(f"{path}/{number}"), b"", headers)).close()
            wait_until(lambda: arrivals[f"/{number}"], "the call of another key")
            return arrivals[f"/{number}"][0] - sent

        waits = [wait_of_another_key(number) for number in range(10)]
        time.sleep(20)
        [leader] = [node for node in nodes if node.metric("onrush_calls_live") > 0]
        leader.kill()
        nodes = [node for node in nodes if node is not leader]
        time.sleep(10)
        waits += [wait_of_another_key(number) for number in range(10, 20)]

        deadline = time.monotonic() + 600
        while len(arrivals["/large"]) < 100_000 and time.monotonic() < deadline:
            time.sleep(1)

    times = sorted(arrivals["/large"])
    return {
        "calls that ran": len(times),
        "mean rate, calls/s": len(times) / (times[-1] - times[0]),
        "highest rate in any 5 s": max(bisect.bisect_left(times, at + 5) - index for index, at in enumerate(times)) / 5,
        "longest gap, s": max(later - earlier for earlier, later in zip(times, times[1:], strict=False)),
        "longest wait of another key, s": max(waits),
    }
