"""Measures the engine v8 beside Deno behind nginx: `./x bench handlers ONRUSH --v8 --packages FOLDER [--beside FILE]`.

Calls cost the processor time of all server processes. A start lasts from the request to a function without a process,
or from the start of Deno, to the first response. Each figure is the median and range of its turns.
"""

import argparse
import os
import resource
import shutil
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import handlers
from call_costs import PROXY, nginx
from cluster import LOAD_CORE, SERVER_CORE, Node, cluster, wait_until
from handlers import Handler, call_for_a_turn, call_once, deploy, summarize
from identity_provider import IdentityProvider
from javascript import processor_seconds
from load import hey, successes

# Idle processes end quickly, so that starts can be measured. Those of other functions have `warm`.
SETTINGS = handlers.SETTINGS + '[tune.process]\nidle-timeout = "200ms"\nhousekeeping = "100ms"\nfreeze = false\n'
MANIFEST = """[function.{name}]
source = "{source}"
engine = "v8"
warm = {warm}
egress = ["{origin}"]
environment = {{ KEYS_URL = "{origin}/{name}" }}
"""
BURST_CALLS = 2000
WARM_UP_TURNS = 3


@dataclass(frozen=True)
class Bench:
    project: Path
    node: Node
    other_node: Node | None
    provider: IdentityProvider
    turns: int

    def source(self, handler: Handler) -> Path:
        return self.project / f"{handler.name}.js"

    def deploy(self, handler: Handler, warm: int) -> str:
        """Returns the function's URL."""
        manifest = self.project / "onrush.toml"
        source = self.source(handler).name
        manifest.write_text(MANIFEST.format(name=handler.name, source=source, warm=warm, origin=self.provider.origin))
        self.node.run("up", "-f", str(manifest))
        return self.node.url(f"/function/{handler.name}")

    def wait_until_idle(self) -> None:
        wait_until(lambda: self.node.metric("onrush_process_running") == 0, "the end of the processes")


def cost_of_a_call(handler: Handler, url: str, pids: list[int]) -> float:
    before = sum(map(processor_seconds, pids))
    calls = call_for_a_turn(handler, url)
    return (sum(map(processor_seconds, pids)) - before) / calls * 1e6


def measure_calls(bench: Bench, handler: Handler) -> dict[str, list[float]]:
    with ExitStack() as stack:
        deno = handlers.start_deno(stack, bench.source(handler), bench.provider.origin)
        address = deno.url.removeprefix("http://").rstrip("/")
        upstream = f"upstream origin {{ server {address}; keepalive 256; keepalive_requests 100000000; }}"
        port, pid = stack.enter_context(nginx(bench.project, SERVER_CORE, PROXY, upstream))
        systems = {
            "v8": (bench.deploy(handler, warm=1), [bench.node.pid()]),
            "Deno": (f"http://127.0.0.1:{port}/", [pid, deno.pid]),
        }
        for url, _ in list(systems.values()) * WARM_UP_TURNS:
            call_for_a_turn(handler, url)
        if bench.other_node:
            flags = [*handler.flags, *handler.setup_flags, "--env", f"KEYS_URL={bench.provider.origin}"]
            other = deploy(bench.other_node, bench.source(handler), handler.name, flags)
            systems["beside"] = (other.url, [other.pid])
        turns = [{name: cost_of_a_call(handler, *it) for name, it in systems.items()} for _ in range(bench.turns)]
    return {name: [turn[name] for turn in turns] for name in systems}


def measure_starts(bench: Bench, handler: Handler) -> dict[str, list[float]]:
    """Needs the bundle that `measure_calls` has left. The first turn fills both caches of compiled code."""
    url = bench.deploy(handler, warm=0)
    figures: dict[str, list[float]] = {"v8": [], "Deno": []}
    for _ in range(bench.turns + 1):
        bench.wait_until_idle()
        started = time.perf_counter()
        call_once(handler, url)
        figures["v8"].append((time.perf_counter() - started) * 1000)

        bench.wait_until_idle()
        with ExitStack() as stack:
            started = time.perf_counter()
            call_once(handler, handlers.run_deno(stack, bench.source(handler), bench.provider.origin).url)
            figures["Deno"].append((time.perf_counter() - started) * 1000)
    return {name: values[1:] for name, values in figures.items()}


def count_failures(bench: Bench, handler: Handler) -> str:
    url = bench.deploy(handler, warm=0)
    bench.wait_until_idle()
    burst = hey(url, "-n", str(BURST_CALLS), "-c", str(BURST_CALLS), "-t", "60")
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(hey, url, "-z", "5s", "-c", "16")
        with bench.source(handler).open("a") as source:
            source.write("// Another version.\n")
        bench.deploy(handler, warm=0)
    during = load.result()
    return (
        f"{BURST_CALLS - len(successes(burst))} of {BURST_CALLS} concurrent calls from zero have failed, "
        f"and {len(during) - len(successes(during))} of {len(during)} during a deploy."
    )


def isolate(node: Node) -> None:
    node.isolation = "available"


def print_row(name: str, figures: dict[str, list[float]]) -> None:
    cells = [summarize(figures["v8"])]
    for other in ["Deno", "beside"]:
        ratios = [own / value for own, value in zip(figures["v8"], figures.get(other, []), strict=False)]
        cells += [summarize(figures[other]), summarize(ratios, 2)] if ratios else ["", ""]
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("onrush", type=Path, help="a release build")
    parser.add_argument("handlers", nargs="*", help="hello, validated, token or page; default: all")
    parser.add_argument("--v8", action="store_true", help="chooses this benchmark")
    parser.add_argument("--packages", type=Path, required=True, help="a node_modules with hono, zod, jose and React")
    parser.add_argument("--beside", type=Path, help="another build, which runs the handlers on its default engine")
    parser.add_argument("--turns", type=int, default=5, help="default: 5")
    return parser.parse_intermixed_args()


def main() -> None:
    arguments = parse_arguments()
    os.sched_setaffinity(0, {LOAD_CORE})
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with ExitStack() as stack:
        project = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        shutil.copytree(handlers.SOURCES, project, dirs_exist_ok=True)
        (project / "node_modules").symlink_to(arguments.packages.resolve(strict=True))
        provider = stack.enter_context(IdentityProvider())
        settings = f'deno = "{shutil.which("deno")}"\n{SETTINGS}'
        [node] = stack.enter_context(cluster(arguments.onrush.resolve(), 1, settings, prepare=isolate))
        other = None
        if arguments.beside:
            [other] = stack.enter_context(cluster(arguments.beside.resolve(), 1, handlers.SETTINGS))
        bench = Bench(project, node, other, provider, arguments.turns)

        print("| | v8 | Deno | v8 / Deno | other build | v8 / other build |\n|---|--:|--:|--:|--:|--:|")
        known = [it for it in handlers.list_handlers(provider) if it.runs_on_deno and not it.is_slow]
        for handler in [*known, Handler("page")]:
            if handler.name in (arguments.handlers or [handler.name]):
                print_row(f"{handler.name}, µs per call", measure_calls(bench, handler))
                print_row(f"{handler.name}, ms to start", measure_starts(bench, handler))
        print(f"\n{count_failures(bench, Handler('hello'))}")


if __name__ == "__main__":
    main()
