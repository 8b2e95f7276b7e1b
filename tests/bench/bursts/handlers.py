"""Measures typical scripts: `./x bench handlers ONRUSH --packages FOLDER [--beside FILE]`.

Each figure is the server's processor time per call in µs, as the median and range of its turns. Onrush includes its
gateway, and starts a fresh instance for each call unless the column says `reuse`. Deno is warm, and called directly.
"""

import argparse
import ctypes
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
import urllib.request
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from cluster import LOAD_CORE, SERVER_CORE, Node, cluster
from identity_provider import IdentityProvider
from javascript import processor_seconds
from load import hey, successes

SOURCES = Path(__file__).with_name("scripts")
SETTINGS = '[tune.wasm.egress]\nallow-networks = ["127.0.0.0/8"]\n'
SERVE = """
import handler from "./{name}.js";
Deno.serve({{ hostname: "127.0.0.1", port: 0, onListen: ({{ port }}) => console.log(port) }}, handler.fetch);
"""
ITEM = {"id": str(uuid.UUID(int=1, version=4)), "title": "Green tea, 100 g", "count": 2, "price": 4.5}
ORDER = json.dumps({"customer": {"name": "Ada", "email": "ada@example.com"}, "items": [ITEM] * 9, "note": "Ring twice"})
CONNECTIONS = 16
# The processor time of a process is counted in steps of 10 ms.
TURN_SECONDS = 1
COLUMNS = {
    "fresh": "fresh",
    "plain": "without `warm-up` or `fetch-cache`",
    "reuse": "with `reuse`",
    "beside": "other build",
    "Deno": "Deno",
    "native": "native",
}
RATIO_COLUMNS = ["beside", "Deno", "native"]


@dataclass(frozen=True)
class Handler:
    name: str
    # Flags of `onrush deploy`: for all columns, and for those that pay their setup once.
    flags: list[str] = field(default_factory=list)
    setup_flags: list[str] = field(default_factory=list)
    headers: dict[str, str] = field(default_factory=dict)
    body: str | None = None
    runs_on_deno: bool = True
    # A call takes so long that a turn has only a few, one after the other.
    is_slow: bool = False


@dataclass(frozen=True)
class Contender:
    url: str
    pid: int


def list_handlers(provider: IdentityProvider) -> list[Handler]:
    authorization = {"authorization": f"Bearer {provider.token}"}
    return [
        Handler("hello"),
        Handler("validated", [], ["--warm-up", f"POST / {ORDER}"], {"content-type": "application/json"}, ORDER),
        Handler("token", ["--egress", provider.origin], ["--fetch-cache"], authorization),
        Handler("key", ["--store", "data"], runs_on_deno=False),
        Handler("password", ["--timeout", "2m"], is_slow=True),
    ]


def deploy(node: Node, source: Path, name: str, flags: list[str]) -> Contender:
    node.run("deploy", name, "--js", str(source), *flags)
    return Contender(node.url(f"/function/{name}"), node.pid())


def start_deno(stack: ExitStack, source: Path, keys_url: str) -> Contender:
    main = source.with_name(f"serve-{source.name}")
    main.write_text(SERVE.format(name=source.stem))
    bundle = main.with_suffix(".mjs")
    options = ["--bundle", "--format=esm", "--conditions=worker", "--log-level=error", f"--outfile={bundle}"]
    subprocess.run(["esbuild", str(main), *options, '--define:process.env.NODE_ENV="production"'], check=True)
    return run_deno(stack, source, keys_url)


def run_deno(stack: ExitStack, source: Path, keys_url: str) -> Contender:
    """Runs the bundle that `start_deno` has written."""
    bundle = source.with_name(f"serve-{source.stem}.mjs")
    command = ["taskset", "-c", str(SERVER_CORE), "deno", "run", "--allow-net=127.0.0.1", "--allow-env", str(bundle)]
    environment = os.environ | {"KEYS_URL": keys_url, "NO_COLOR": "1", "DENO_NO_UPDATE_CHECK": "1"}
    deno = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment))
    stack.callback(deno.kill)
    port = deno.stdout.readline().strip() if deno.stdout else ""
    if not port:
        raise RuntimeError(f"Deno does not serve {source.name}")
    return Contender(f"http://127.0.0.1:{port}/", deno.pid)


def start_contenders(
    stack: ExitStack, handler: Handler, source: Path, nodes: list[Node], provider: IdentityProvider
) -> dict[str, Contender]:
    """`nodes` has the measured build, and then the other one, if any."""
    columns = {"fresh": (nodes[0], handler.setup_flags)}
    if handler.setup_flags:
        columns["plain"] = (nodes[0], [])
    if not handler.is_slow:
        columns["reuse"] = (nodes[0], [*handler.setup_flags, "--reuse", "1000"])
    if len(nodes) > 1:
        columns["beside"] = (nodes[1], [])

    contenders = {}
    for column, (node, flags) in columns.items():
        name = f"{handler.name}-{column}"
        contenders[column] = deploy(
            node, source, name, [*handler.flags, *flags, "--env", f"KEYS_URL={provider.origin}/{name}"]
        )
    if handler.runs_on_deno:
        contenders["Deno"] = start_deno(stack, source, f"{provider.origin}/{handler.name}-Deno")
    return contenders


def call_once(handler: Handler, url: str) -> None:
    request = urllib.request.Request(url, handler.body.encode() if handler.body else None, handler.headers)
    with urllib.request.urlopen(request) as response:
        response.read()


def call_for_a_turn(handler: Handler, url: str) -> int:
    """The number of calls, which must all succeed."""
    if handler.is_slow:
        return repeat_for_a_turn(lambda: call_once(handler, url))
    flags = ["-z", f"{TURN_SECONDS}s", "-c", str(CONNECTIONS)]
    flags += [flag for name, value in handler.headers.items() for flag in ["-H", f"{name}: {value}"]]
    responses = hey(url, *flags, *(["-m", "POST", "-d", handler.body] if handler.body else []))
    if not responses or len(successes(responses)) < len(responses):
        raise RuntimeError(f"{url}: {len(successes(responses))} of {len(responses)} calls succeeded")
    return len(responses)


def repeat_for_a_turn(work: Callable[[], object]) -> int:
    end = time.monotonic() + TURN_SECONDS
    count = 0
    while count == 0 or time.monotonic() < end:
        work()
        count += 1
    return count


def measure_turn(handler: Handler, contender: Contender) -> float:
    before = processor_seconds(contender.pid)
    calls = call_for_a_turn(handler, contender.url)
    return (processor_seconds(contender.pid) - before) / calls * 1e6


def measure_native_bcrypt() -> float:
    """The C library's implementation, at the handler's cost."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    salt = b"$2b$10$" + b"." * 22
    if not crypt(b"correct horse", salt).startswith(salt):
        raise RuntimeError("libcrypt has no bcrypt")
    before = time.thread_time()
    calls = repeat_for_a_turn(lambda: crypt(b"correct horse", salt))
    return (time.thread_time() - before) / calls * 1e6


def measure(handler: Handler, contenders: dict[str, Contender], turns: int) -> dict[str, list[float]]:
    for column, contender in contenders.items():
        if not handler.is_slow:
            # A burst on a cold function, and then enough calls for Deno's compiler.
            with ThreadPoolExecutor(CONNECTIONS) as pool:
                list(pool.map(call_once, [handler] * CONNECTIONS, [contender.url] * CONNECTIONS))
        if column == "Deno":
            call_for_a_turn(handler, contender.url)

    figures: dict[str, list[float]] = {}
    for turn in range(turns):
        for column, contender in contenders.items():
            # A build without native hashes needs many seconds for one.
            if not (handler.is_slow and column == "beside" and turn > 0):
                figures.setdefault(column, []).append(measure_turn(handler, contender))
        if handler.is_slow:
            figures.setdefault("native", []).append(measure_native_bcrypt())
    return figures


def summarize(values: list[float], digits: int = 0) -> str:
    median, lowest, highest = (f"{pick(values):,.{digits}f}" for pick in (statistics.median, min, max))
    return f"{median} ({lowest} to {highest})"


def print_row(name: str, figures: dict[str, list[float]]) -> None:
    cells = [summarize(figures[column]) if column in figures else "" for column in COLUMNS]
    for column in RATIO_COLUMNS:
        pairs = zip(figures["fresh"], figures.get(column, []), strict=False)
        ratios = [own / other for own, other in pairs if other > 0]
        cells.append(summarize(ratios, 2) if ratios else "")
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("onrush", type=Path, help="a release build")
    parser.add_argument("handlers", nargs="*", help="hello, validated, token, key or password; default: all")
    parser.add_argument("--packages", type=Path, required=True, help="a node_modules with hono, zod, jose and bcryptjs")
    parser.add_argument("--beside", type=Path, help="another build, which runs without `warm-up` and `fetch-cache`")
    parser.add_argument("--turns", type=int, default=5, help="default: 5")
    arguments = parser.parse_intermixed_args()
    if unknown := [name for name in arguments.handlers if name == "page" or not (SOURCES / f"{name}.js").is_file()]:
        parser.error(f"unknown handler {unknown[0]}: expected hello, validated, token, key or password")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    os.sched_setaffinity(0, {LOAD_CORE})
    with ExitStack() as stack:
        project = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        shutil.copytree(SOURCES, project, dirs_exist_ok=True)
        (project / "node_modules").symlink_to(arguments.packages.resolve(strict=True))
        provider = stack.enter_context(IdentityProvider())
        binaries = [binary.resolve() for binary in [arguments.onrush, arguments.beside] if binary]
        nodes = [stack.enter_context(cluster(binary, 1, SETTINGS))[0] for binary in binaries]

        titles = [*COLUMNS.values(), *(f"fresh / {COLUMNS[column]}" for column in RATIO_COLUMNS)]
        print(f"| handler | {' | '.join(titles)} |\n|---|{'--:|' * len(titles)}")
        results = {}
        for handler in list_handlers(provider):
            if handler.name in (arguments.handlers or [handler.name]):
                with ExitStack() as servers:
                    contenders = start_contenders(servers, handler, project / f"{handler.name}.js", nodes, provider)
                    results[handler.name] = measure(handler, contenders, arguments.turns)
                print_row(handler.name, results[handler.name])

        if "key" in results and "hello" in results:
            print_row("key, beyond hello", subtract(results["key"], results["hello"]))
        if provider.requested_paths:
            counts = Counter(provider.requested_paths)
            print("\nRequests for the keys:", ", ".join(f"{path[1:]} {count}" for path, count in counts.items()))


def subtract(figures: dict[str, list[float]], base: dict[str, list[float]]) -> dict[str, list[float]]:
    return {column: [value - statistics.median(base[column]) for value in figures[column]] for column in figures}


if __name__ == "__main__":
    main()
