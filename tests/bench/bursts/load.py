"""Load from `hey` and `wrk`."""

import csv
import re
import signal
import subprocess
import time
from dataclasses import dataclass

Figures = dict[str, float]


@dataclass(frozen=True)
class Response:
    status: int
    # Both in seconds; `ended` counts from the start of the load.
    latency: float
    ended: float


def hey(url: str, *flags: str) -> list[Response]:
    """All responses. Requests that got none are missing."""
    output = subprocess.run(["hey", "-o", "csv", *flags, url], capture_output=True, text=True, check=True).stdout
    return [
        Response(int(row["status-code"]), latency, float(row["offset"]) + latency)
        for row in csv.DictReader(output.splitlines())
        for latency in [float(row["response-time"])]
    ]


def successes(responses: list[Response]) -> list[Response]:
    return [response for response in responses if response.status < 300]


def rate_between(responses: list[Response], start: float, end: float) -> float:
    return sum(start <= response.ended < end for response in responses) / (end - start)


def p99_millis(responses: list[Response]) -> float:
    latencies = sorted(response.latency for response in responses)
    return latencies[len(latencies) * 99 // 100] * 1000


def wrk(url: str, connections: int, seconds: int, *flags: str) -> float:
    """Successful requests per second."""
    command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "--timeout", "10s", *flags, url]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    answered = sum(map(int, re.findall(r"(\d+) requests in", output)))
    failed = sum(map(int, re.findall(r"Non-2xx or 3xx responses: (\d+)", output)))
    return (answered - failed) / seconds


def count_successes(url: str, connections: int, seconds: float, *flags: str) -> int:
    """Requests within a time that may be shorter than the second of `wrk`. They must all succeed."""
    command = ["wrk", "-t1", f"-c{connections}", "-d1h", "--timeout", "10s", *flags, url]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        time.sleep(seconds)
        process.send_signal(signal.SIGINT)
        output = process.communicate()[0]
    answered = sum(map(int, re.findall(r"(\d+) requests in", output)))
    if answered == 0 or "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(f"requests have failed: {output}")
    return answered


def enqueue(url: str, count: int, *flags: str) -> None:
    """Sends asynchronous calls, which must all be accepted. `count` is a multiple of 50."""
    accepted = len(successes(hey(url, "-m", "POST", "-n", str(count), "-c", "50", *flags)))
    if accepted != count:
        raise RuntimeError(f"only {accepted} of {count} calls were accepted")
