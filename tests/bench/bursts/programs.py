"""Cases with programs: starts and broken nodes."""

import statistics
import time
from pathlib import Path

from cluster import Node, cluster
from load import Figures, hey, successes

SLOW_START = """#!/usr/bin/env python3
import http.client, os, time
with open({starts!r}, "a") as starts:
    starts.write("start\\n")
while time.process_time() < 1.5:
    pass
api = http.client.HTTPConnection(os.environ["AWS_LAMBDA_RUNTIME_API"])
while True:
    api.request("GET", "/2018-06-01/runtime/invocation/next")
    event = api.getresponse()
    event.read()
    call = event.headers["lambda-runtime-aws-request-id"]
    api.request("POST", "/2018-06-01/runtime/invocation/" + call + "/response", b"1")
    api.getresponse().read()
"""

BROKEN_ON_N3 = """#!/bin/sh
case $PWD in */n3/*) exec /missing/python3 ;; esac
exec python3 -c '
import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.2)
        self.send_response(204)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()'
"""


def deploy_slow_start(node: Node, name: str) -> Path:
    """Returns a file that gets a line for each start."""
    starts = node.directory.with_name(f"starts-{name}")
    node.deploy_program(name, SLOW_START.format(starts=str(starts)), "--timeout", "30s")
    return starts


def from_zero(binary: Path) -> Figures:
    """200 concurrent calls of a program that computes for 1.5 s at its start, beside 200 in a row."""
    figures: Figures = {}
    with cluster(binary, 1) as [node]:
        starts = deploy_slow_start(node, "model")
        for label, clients in [("in a row", 1), ("burst", 200)]:
            # After a restart the node has no process, not even a frozen one.
            node.kill()
            node.start()
            starts.write_text("")
            served = successes(hey(node.url("/function/model"), "-n", "200", "-c", str(clients), "-t", "40"))
            figures[f"{label}: served"] = len(served)
            figures[f"{label}: last response, s"] = max((response.ended for response in served), default=float("nan"))
            figures[f"{label}: starts"] = len(starts.read_text().splitlines())
    return figures


def resume(binary: Path) -> Figures:
    """The first call of five such programs after ten idle minutes."""
    names = [f"model{number}" for number in range(5)]
    with cluster(binary, 1) as [node]:
        for name in names:
            deploy_slow_start(node, name)
            node.run("invoke", name)
        time.sleep(600)

        calls = [successes(hey(node.url(f"/function/{name}"), "-n", "1", "-c", "1"))[0] for name in names]
    millis = [call.latency * 1000 for call in calls]
    return {"median, ms": statistics.median(millis), "slowest, ms": max(millis)}


def broken_node(binary: Path) -> Figures:
    """320 calls of 16 clients on three nodes, one of which lacks the program's interpreter."""
    with cluster(binary, 3) as nodes:
        nodes[0].deploy_program("app", BROKEN_ON_N3, "--http")
        return {
            f"failed through {label}": 320 - len(successes(hey(node.url("/function/app/"), "-n", "320", "-c", "16")))
            for label, node in [("a healthy node", nodes[0]), ("the broken node", nodes[2])]
        }
