"""What the node itself spends on a call: beside nginx for programs, and in system calls for scripts."""

import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import LOAD_CORE, SERVER_CORE, cluster
from load import Figures, hey, successes, wrk
from node_process import wait_until

NGINX = """daemon off; master_process off; pid {folder}/{name}.pid; error_log stderr;
events {{ worker_connections 4096; }}
http {{ access_log off; keepalive_requests 100000000; {upstream}
  server {{ listen 127.0.0.1:{port}; location / {{ {location} }} }} }}
"""
HELLO = 'return 200 "hello";'
PROXY = 'proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection "";'


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def nginx(folder: Path, core: int, location: str, upstream: str = "") -> Iterator[tuple[int, int]]:
    """Its port and its process id."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    file = folder / f"{port}.conf"
    file.write_text(NGINX.format(folder=folder, name=port, port=port, location=location, upstream=upstream))
    with subprocess.Popen(["taskset", "-c", str(core), "nginx", "-c", str(file)]) as process:
        try:
            wait_until(lambda: is_listening(port), "nginx")
            yield port, process.pid
        finally:
            process.kill()


def micros_per_call(pid: int, url: str, *flags: str) -> float:
    def nanos() -> int:
        return sum(int(file.read_text().split()[0]) for file in Path(f"/proc/{pid}/task").glob("*/schedstat"))

    before = nanos()
    calls = wrk(url, 64, 2, *flags) * 2
    return (nanos() - before) / 1000 / calls


def program_hop(binary: Path) -> Figures:
    """The node's time for a small call of a server, in turns with nginx's `proxy_pass`. Servers share wrk's core."""
    with cluster(binary, 1) as [node]:
        folder = node.directory.parent
        settings = NGINX.format(folder=folder, name="program", port="$PORT", location=HELLO, upstream="")
        start = f"exec taskset -c {LOAD_CORE} {shutil.which('nginx')} -c {folder}/program.conf"
        node.deploy_program("app", f"#!/bin/sh\ncat >{folder}/program.conf <<END\n{settings}END\n{start}\n", "--http")
        with nginx(folder, LOAD_CORE, HELLO) as (origin, _):
            upstream = f"upstream origin {{ server 127.0.0.1:{origin}; keepalive 256; keepalive_requests 100000000; }}"
            with nginx(folder, SERVER_CORE, PROXY, upstream) as (port, pid):
                systems = [(node.pid(), node.url("/function/app/")), (pid, f"http://127.0.0.1:{port}/")]
                rounds = [[micros_per_call(*system) for system in systems] for _ in range(5)]
    ratios = sorted(own / other for own, other in rounds)
    return {
        "µs": statistics.median(own for own, _ in rounds),
        "nginx, µs": statistics.median(other for _, other in rounds),
        "ratio": statistics.median(ratios),
        "spread of the ratio": ratios[-1] - ratios[0],
    }


def memory_calls(binary: Path) -> Figures:
    """`mmap`, `mprotect` and `madvise` for each call of a warm script, by what it allocates. Needs strace."""
    figures: Figures = {}
    with cluster(binary, 1) as [node]:
        for kibibytes in [16, 1024, 3072]:
            name = f"allocate{kibibytes}"
            source = node.directory.with_name(f"{name}.js")
            source.write_text((Path(__file__).with_name("scripts") / "allocate.js").read_text())
            node.run("deploy", str(source))
            url = node.url(f"/function/{name}?bytes={kibibytes << 10}")
            wrk(url, 4, 3)
            command = ["strace", "-f", "-c", "-e", "trace=mmap,mprotect,madvise", "-p", str(node.pid())]
            with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
                wait_until(lambda: "TracerPid:\t0" not in Path(f"/proc/{node.pid()}/status").read_text(), "strace")
                calls = len(successes(hey(url, "-n", "2000", "-c", "4")))
                os.kill(tracer.pid, signal.SIGINT)
                totals = re.findall(r"(\d+)\s+total", tracer.communicate()[1])
            figures[f"{kibibytes} KiB"] = sum(map(int, totals)) / calls
    return figures
