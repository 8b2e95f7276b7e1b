"""Cases with PostgreSQL: a server at ten times its capacity, and the cost of a query beside PgBouncer."""

import asyncio
import json
import os
import random
import re
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from cluster import LOAD_CORE, SERVER_CORE, Node, cluster, wait_until
from javascript import processor_seconds
from load import Figures, Response, p99_millis, rate_between, successes, wrk
from postgres_server import SERVER_USER, PostgresServer, reserve_port, start_postgres

SETTINGS = '[tune.wasm.egress]\nallow-networks = ["127.0.0.0/8"]\n'
CONNECTIONS = 20
SCHEMA = """
create table stock as select 0 sold;
create table seats (id int primary key, name text);
insert into seats select id, 'seat ' || id from generate_series(1, 1000) id;
grant all on stock, seats to app"""
READ = "select * from seats where id = $1"
ACTIVE_SESSIONS = "select count(*) from pg_stat_activity where usename = 'app' and state = 'active'"
PGBENCH_READ = f"\\set id 7\n{READ.replace('$1', ':id')};\n"
# Each takes the server about 50 ms. The sleep stands for a slow commit.
FLOODS = {
    "one row": ["update stock set sold = sold + 1", "select pg_sleep(0.05)"],
    "processor": ["select count(*) from generate_series(1, 1500) a, generate_series(1, 1000) b"],
}
SCRIPT = """
export default {{
  async fetch(request, env) {{
    const status = await env.DB.{method}(...{arguments}).then(() => 204, () => 503);
    return new Response(null, {{ status }});
  }},
}};
"""
SCRIPT_FUNCTION = '[function.{name}]\nsource = "{name}.js"\ndatabases = ["db"]\ntimeout = "3s"\n'
# Responds with the address at which it reaches the database.
PROGRAM = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["ONRUSH_STATE_URL"].encode())
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
PROGRAM_FUNCTION = """[function.program]
runtime = "process"
source = "program"
command = "exec python3 server.py"
http = true
databases = ["db"]
"""
PGBOUNCER = """
[databases]
postgres = host=127.0.0.1 port={server_port} user=app
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = {connections}
"""
SECONDS = 30
# The queue fills meanwhile.
WARM_UP_SECONDS = 5
QUIET_RATE = 10
CLIENTS = 16
TURNS = 7
TURN_SECONDS = 3


@contextmanager
def node_with_database(binary: Path) -> Iterator[tuple[Node, PostgresServer]]:
    with start_postgres(["taskset", "-c", str(LOAD_CORE)]) as server, cluster(binary, 1, SETTINGS) as [node]:
        server.query(SCHEMA)
        node.run("secret", "set", "url", "--value", server.url)
        yield node, server


def release(node: Node, functions: str, files: dict[str, str]) -> None:
    project = node.directory.with_name("project")
    manifest = f'app = "bench"\n[database.db]\nsecret = "url"\nconnections = {CONNECTIONS}\n{functions}'
    for name, text in (files | {"onrush.toml": manifest}).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    node.run("up", "-f", str(project / "onrush.toml"))


async def send_at_rate(url: str, rate: float, seconds: float) -> list[Response]:
    """Requests arrive at random, each on its own connection, and do not wait for earlier ones."""
    target = urlsplit(url)
    started = time.monotonic()

    async def send() -> Response:
        sent = time.monotonic()
        reader, writer = await asyncio.open_connection(target.hostname, target.port)
        with closing(writer):
            writer.write(f"GET {target.path} HTTP/1.0\r\nhost: {target.netloc}\r\n\r\n".encode())
            status = int((await reader.read()).split()[1])
        return Response(status, time.monotonic() - sent, time.monotonic() - started)

    arrivals = random.Random(1)
    requests = []
    offset = 0.0
    while (offset := offset + arrivals.expovariate(rate)) < seconds:
        await asyncio.sleep(started + offset - time.monotonic())
        requests.append(asyncio.create_task(send()))
    return await asyncio.gather(*requests)


def pgbench(server: PostgresServer, port: int, script: str, *flags: str) -> tuple[float, float]:
    """Transactions per second, and their mean latency in ms."""
    command = [str(server.programs / "pgbench"), "--no-vacuum", "--protocol=extended", "--file=-", *flags]
    command.append(f"postgres://app@127.0.0.1:{port}/postgres")
    output = subprocess.run(command, input=script, capture_output=True, text=True, check=True).stdout
    rate, latency = (float(re.findall(rf"{label} = ([\d.]+)", output)[0]) for label in ["tps", "latency average"])
    return rate, latency


def best_rate(server: PostgresServer, statements: list[str]) -> float:
    """Without Onrush, with the best number of clients."""
    script = "\\startpipeline\n" + "".join(f"{statement};\n" for statement in statements) + "\\endpipeline\n"
    duration = f"--time={TURN_SECONDS}"
    return max(pgbench(server, server.port, script, duration, f"--client={count}")[0] for count in [1, 4, CONNECTIONS])


async def measure_load(node: Node, server: PostgresServer, rate: float) -> Figures:
    """A client with a connection of its own shows how much the server itself delays the other function's read."""
    direct = [server, server.port, PGBENCH_READ, f"--time={SECONDS}", f"--rate={QUIET_RATE}", "--client=4"]
    flood, quiet, (_, direct_millis) = await asyncio.gather(
        send_at_rate(node.url("/function/flood"), rate, SECONDS),
        send_at_rate(node.url("/function/quiet"), QUIET_RATE, SECONDS),
        asyncio.to_thread(pgbench, *direct),
    )
    if len(successes(quiet)) < len(quiet):
        raise RuntimeError(f"{len(quiet) - len(successes(quiet))} reads of the other function failed")
    return {
        "offered, 1/s": len(flood) / SECONDS,
        "served, 1/s": rate_between(successes(flood), WARM_UP_SECONDS, SECONDS),
        "other function, mean ms": statistics.mean(response.latency for response in quiet) * 1000,
        "other function, p99 ms": p99_millis(quiet),
        "direct client, mean ms": direct_millis,
    }


def sql_overload(binary: Path) -> Figures:
    """One script offers the server ten times its capacity, while another one reads a row."""
    figures: Figures = {}
    with node_with_database(binary) as (node, server):
        for bottleneck, statements in FLOODS.items():
            files = {
                "flood.js": SCRIPT.format(method="transaction", arguments=json.dumps([statements])),
                "quiet.js": SCRIPT.format(method="query", arguments=json.dumps([READ, [7]])),
            }
            release(node, SCRIPT_FUNCTION.format(name="flood") + SCRIPT_FUNCTION.format(name="quiet"), files)
            best_rates = [best_rate(server, statements)]
            for load in [0.5, 10]:
                # The clients must not take the server's core.
                os.sched_setaffinity(0, {SERVER_CORE})
                measured = asyncio.run(measure_load(node, server, best_rates[-1] * load))
                figures |= {f"{bottleneck}, load {load}: {name}": value for name, value in measured.items()}
                os.sched_setaffinity(0, {LOAD_CORE})
                wait_until(lambda: server.query(ACTIVE_SESSIONS) == ["0"], "the end of the flood")
                best_rates.append(best_rate(server, statements))
            # Directly before and after the flood, because a machine's speed drifts.
            figures[f"{bottleneck}: best rate, 1/s"] = statistics.mean(best_rates[-2:])
    return figures


def start_pgbouncer(stack: ExitStack, server: PostgresServer) -> tuple[int, int]:
    """Returns its process id and its port."""
    port = stack.enter_context(reserve_port())
    settings = server.directory / "pgbouncer.ini"
    settings.write_text(PGBOUNCER.format(server_port=server.port, port=port, connections=CONNECTIONS))
    command = ["taskset", "-c", str(SERVER_CORE), "/usr/sbin/pgbouncer", "--quiet", str(settings)]
    process = stack.enter_context(subprocess.Popen(command, user=SERVER_USER))
    stack.callback(process.kill)
    probe = [str(server.programs / "pg_isready"), "--quiet", "--host=127.0.0.1", f"--port={port}"]
    wait_until(lambda: subprocess.run(probe, check=False).returncode == 0, "PgBouncer")
    return process.pid, port


def sql_cost(binary: Path) -> Figures:
    """The node's processor time for a program's read of one row, in turns with PgBouncer in transaction mode."""
    with node_with_database(binary) as (node, server), ExitStack() as stack:
        release(node, PROGRAM_FUNCTION, {"program/server.py": PROGRAM})
        url = node.run("invoke", "program").strip() + "/sql/db"
        wrk_script = server.directory / "read.lua"
        wrk_script.write_text(f"wrk.method = 'POST'\nwrk.body = '{json.dumps({'query': READ, 'params': [7]})}'\n")
        pgbouncer, port = start_pgbouncer(stack, server)

        own, other = [], []
        for _ in range(TURNS):
            before = processor_seconds(node.pid())
            rate = wrk(url, CLIENTS, TURN_SECONDS, "--script", str(wrk_script))
            own.append((processor_seconds(node.pid()) - before) / TURN_SECONDS / rate * 1e6)
            before = processor_seconds(pgbouncer)
            rate, _ = pgbench(server, port, PGBENCH_READ, f"--time={TURN_SECONDS}", f"--client={CLIENTS}")
            other.append((processor_seconds(pgbouncer) - before) / TURN_SECONDS / rate * 1e6)

        ratios = [micros / others for micros, others in zip(own, other, strict=True)]
        return {
            "Onrush, µs": statistics.median(own),
            "PgBouncer, µs": statistics.median(other),
            "ratio": statistics.median(ratios),
            "lowest ratio": min(ratios),
            "highest ratio": max(ratios),
        }
