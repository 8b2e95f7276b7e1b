"""Sells seats from PostgreSQL through three nodes, while one is killed and five workers join and leave."""

import argparse
import asyncio
import collections
import contextlib
import json
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from node_process import NodeProcess, wait_until
from postgres_server import PostgresServer, start_postgres

CONNECTIONS = 20
WORKERS = 5

MANIFEST = f"""
app = "seats"
[database.db]
secret = "url"
connections = {CONNECTIONS}
[function.buy]
source = "buy.js"
databases = ["db"]
"""

# Every buyer writes the same row. The sleep stands for a slow commit, and makes the sale last.
SCRIPT = """
export default {
  async fetch(request, env) {
    const buyer = new URL(request.url).searchParams.get("buyer");
    const sell = `with seat as (update stock set seats = seats - 1 where seats > 0 returning seats)
                  insert into sales select seats, $1 from seat`;
    try {
      const [, { rowCount }] = await env.DB.transaction(["select pg_sleep(0.05)", [sell, [buyer]]]);
      return Response.json({ code: rowCount ? "sold" : "sold_out" });
    } catch (error) {
      return Response.json({ code: error.outcomeUnknown ? "outcome_unknown" : (error.reason ?? String(error)) });
    }
  },
};
"""

# Records the most sessions that any sample has seen, until it is cancelled.
MONITOR = """
do $$ begin loop
  perform pg_stat_clear_snapshot();
  update sessions set most = greatest(most, (select count(*) from pg_stat_activity where usename = 'app'));
  commit;
  perform pg_sleep(0.005);
end loop; end $$
"""

# These prove that nothing was written, so the buyer tries again.
REFUSALS = {"overloaded", "unavailable", "behind", "no connection"}


async def send_purchase(address: str, buyer: int) -> str:
    """The code of the function or of the gateway."""
    host, _, port = address.removeprefix("http://").rpartition(":")
    try:
        reader, writer = await asyncio.open_connection(host, int(port))
    except OSError:
        return "no connection"
    with contextlib.closing(writer):
        writer.write(f"POST /function/buy?buyer={buyer} HTTP/1.0\r\nhost: {host}\r\ncontent-length: 0\r\n\r\n".encode())
        try:
            document = json.loads((await reader.read()).partition(b"\r\n\r\n")[2])
        except (OSError, ValueError):
            return "connection lost"
    return "outcome_unknown" if document.get("outcome") == "unknown" else str(document["code"])


async def play_sale(
    nodes: list[NodeProcess], workers: list[NodeProcess], server: PostgresServer, buyers: int
) -> list[str]:
    """The last answer of each buyer."""
    refusals: collections.Counter[str] = collections.Counter()

    async def buy(buyer: int) -> str:
        attempt = buyer
        while (code := await send_purchase(nodes[attempt % len(nodes)].addresses["gateway"], buyer)) in REFUSALS:
            refusals[code] += 1
            attempt += 1
            await asyncio.sleep(1 + buyer % 100 / 25)
        return code

    def kill_node() -> None:
        wait_until(lambda: server.query("table sales limit 1"), "the first sale")
        nodes[2].kill()
        print(f"a node was killed after {server.query('select count(*) from sales')[0]} sales", flush=True)

    def visit(index: int) -> None:
        workers[index].start("--seed", nodes[0].addresses["peer"])
        time.sleep(3 + index)
        (workers[index].kill if index % 2 else workers[index].stop)()

    visits = [asyncio.to_thread(visit, index) for index in range(len(workers))]
    faults = asyncio.gather(asyncio.to_thread(kill_node), *visits)
    started = time.monotonic()
    answers = await asyncio.gather(*map(buy, range(buyers)))
    print(f"{time.monotonic() - started:.0f} s: {dict(collections.Counter(answers))}; retried: {dict(refusals)}")
    await faults
    return answers


def check_sale(server: PostgresServer, answers: list[str], seats: int) -> list[str]:
    sales = collections.Counter(map(int, server.query("select buyer from sales")))
    most_sessions = int(server.query("table sessions")[0])
    print(f"{sales.total()} of {seats} seats sold; at most {most_sessions} sessions of {CONNECTIONS}")

    allowed = {"sold": [1], "sold_out": [0], "outcome_unknown": [0, 1], "connection lost": [0, 1]}
    wrong = [(code, sales[buyer]) for buyer, code in enumerate(answers) if sales[buyer] not in allowed.get(code, [])]
    faults = [f"a buyer with {count} seats was told {code}" for code, count in wrong]
    if sales.total() != seats:
        faults.append(f"{sales.total()} seats were sold")
    if not 0 < most_sessions <= CONNECTIONS:
        faults.append(f"the server had {most_sessions} sessions")
    return faults


def deploy(node: NodeProcess, server: PostgresServer, work: Path, seats: int) -> None:
    server.query(f"""
        create table sessions as select 0::int8 most;
        create table stock as select {seats} seats; create table sales (seat int primary key, buyer int);
        grant all on stock, sales to app""")
    (work / "onrush.toml").write_text(MANIFEST)
    (work / "buy.js").write_text(SCRIPT)
    status = ["cluster", "status", "-o", "json"]
    wait_until(lambda: len(json.loads(node.run(*status))["groups"][0]["voters"]) == 3, "three voters")
    node.run("secret", "set", "url", "--value", server.url)
    node.run("up", "-f", str(work / "onrush.toml"))


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x chaos database", description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the onrush to check")
    parser.add_argument("--buyers", type=int, default=10_000, help="default: 10000")
    parser.add_argument("--seats", type=int, default=1_000, help="default: 1000")
    parser.add_argument("--workers", type=int, default=WORKERS, help=f"default: {WORKERS}")
    arguments = parser.parse_args()
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = stack.enter_context(start_postgres())
        (work / "node.toml").write_text("[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n")

        def create(name: str, *flags: str) -> NodeProcess:
            common = ["--insecure", "--config", str(work / "node.toml")]
            return stack.enter_context(NodeProcess(arguments.binary.resolve(), work / name, *common, *flags))

        nodes = [create(name) for name in "abc"]
        workers = [create(f"w{number}", "--ephemeral") for number in range(arguments.workers)]
        nodes[0].start()
        for node in nodes[1:]:
            node.start("--seed", nodes[0].addresses["peer"])
        deploy(nodes[0], server, work, arguments.seats)

        monitor = stack.enter_context(subprocess.Popen([*server.psql, MONITOR]))
        stack.callback(monitor.kill)
        answers = asyncio.run(play_sale(nodes, workers, server, arguments.buyers))
        faults = check_sale(server, answers, arguments.seats)
        if monitor.poll() is not None:
            faults.append("the sessions were not counted until the end")
    for fault, count in collections.Counter(faults).most_common(20):
        print(f"FAULT: {fault} ({count} times)")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
