"""Cases with synchronous calls of components: probes, refusals and outgoing requests."""

import statistics
from pathlib import Path

from cluster import LOAD_CORE, cluster
from load import Figures, hey, rate_between, successes, wrk

WORK = "tests/guests/prebuilt/work.wasm"
# `/fetch?URL` sends a request to the URL.
FETCH = "tests/guests/prebuilt/hostile.wasm"
ALLOW_LOOPBACK = '[tune.wasm.egress]\nallow-networks = ["127.0.0.0/8"]\n'


def probes(binary: Path) -> Figures:
    """1,000 connections to one gateway of three nodes, in turns with a cluster that sends no load probes."""
    with cluster(binary, 3) as probing, cluster(binary, 3, "[tune.router]\nask-percent = 0\n") as silent:
        gateways = [probing[0], silent[0]]
        for node in gateways:
            node.deploy_component("hello", "examples/prebuilt/hello-lean.wasm")
            wrk(node.url("/function/hello"), 1000, 2)

        rounds = [[wrk(node.url("/function/hello"), 1000, 2) for node in gateways] for _ in range(5)]
        sent = probing[0].metric("onrush_router_sent_calls_total")
        return {
            "probes per call": probing[0].metric("onrush_router_asked_nodes_total") / sent,
            "calls/s": statistics.median(rate for rate, _ in rounds),
            "rate beside no probes": statistics.median(rate / other for rate, other in rounds),
        }


def impatient(binary: Path) -> Figures:
    """2,000 clients that retry immediately, beside 8 clients. A call computes for 17 ms."""
    with cluster(binary, 1) as [node]:
        node.deploy_component("work", WORK)
        # The guest counts steps, so its time depends on the machine. At 17 ms, 2,000 calls do not fit into 30 s.
        rate = rate_between(successes(hey(node.url("/function/work?us=17000"), "-z", "3s", "-c", "8")), 1, 3)
        url = node.url(f"/function/work?us={round(17_000 * rate * 0.017)}")
        before = rate_between(successes(hey(url, "-z", "5s", "-c", "8")), 1, 5)
        flood = hey(url, "-z", "20s", "-t", "30", "-c", "2000")
        after = rate_between(successes(hey(url, "-z", "5s", "-c", "8")), 1, 5)

    peak = max(before, after)
    refusals = [response for response in flood if response.status == 503]
    return {
        "peak, calls/s": peak,
        "goodput, % of peak": rate_between(successes(flood), 0, 20) / peak * 100,
        "refusals/s": rate_between(refusals, 0, 20),
        "slowest refusal, s": max((response.latency for response in refusals), default=0),
    }


def outgoing(binary: Path) -> Figures:
    """Calls that each send one plain HTTP request to a server on the load generator's core."""
    with cluster(binary, 1, ALLOW_LOOPBACK) as [node], cluster(binary, 1, core=LOAD_CORE) as [origin]:
        node.deploy_component("fetch", FETCH, "--egress", origin.url(""))
        url = node.url(f"/function/fetch/fetch?{origin.url('/healthz')}")
        rate = statistics.median(wrk(url, 16, 1) for _ in range(3))
        # A failed request would be quick, and the function answers it with status 200.
        answer = node.run("invoke", "fetch", "-p", f"/fetch?{origin.url('/healthz')}")
        if not answer.startswith("200 "):
            raise RuntimeError(f"the function's request failed: {answer}")
        return {"calls/s": rate}
