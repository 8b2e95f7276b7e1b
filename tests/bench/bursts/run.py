"""Measures how bursts are served: `./x bench bursts ONRUSH [CASE...] [--beside FILE]`."""

import argparse
import os
import resource
import sys
from collections.abc import Callable
from pathlib import Path

from bindings import bindings
from call_costs import memory_calls, program_hop
from cluster import LOAD_CORE
from components import impatient, outgoing, probes
from databases import sql_cost, sql_overload
from failing_workers import failing_worker
from javascript import js_density, js_first_call, js_hello, js_no_scan
from load import Figures
from load_matrix import floods, load_component, load_handler, load_script, load_server
from machines import idle_nodes, many_idle_nodes, new_worker
from programs import broken_node, from_zero, resume
from queues import backlog, keyed
from sites import site_change
from stores import drain, long_drain, many_calls, many_keys, most_keys

CASES: dict[str, Callable[[Path], Figures]] = {
    case.__name__.replace("_", "-"): case
    for case in [
        *(from_zero, resume, broken_node, probes, backlog, keyed, impatient, outgoing),
        *(load_component, load_script, load_server, load_handler, floods, program_hop, memory_calls),
        *(js_hello, js_no_scan, js_first_call, js_density, bindings),
        *(new_worker, idle_nodes, many_idle_nodes),
        *(sql_overload, sql_cost),
        *(site_change, failing_worker),
        *(many_keys, most_keys, many_calls, drain, long_drain),
    ]
}


def measure(name: str, binary: Path) -> Figures:
    """No figures if the case fails, as `keyed` does with a build that has no rate limits."""
    print(f"bursts: measuring {name} with {binary.name}", file=sys.stderr)
    try:
        return CASES[name](binary.resolve())
    except (RuntimeError, TimeoutError) as error:
        print(f"bursts: {name} failed: {error}", file=sys.stderr)
        return {}


def main() -> int:
    cases = "\n".join(f"{name:16} {case.__doc__}" for name, case in CASES.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=cases, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("onrush", type=Path, help="a release build")
    parser.add_argument("cases", nargs="*", help="default: all; some take ten minutes or more")
    parser.add_argument("--beside", type=Path, help="another build, for a second column")
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"unknown case {min(unknown)}: expected one of {', '.join(CASES)}")

    os.sched_setaffinity(0, {LOAD_CORE})
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))

    binaries = [binary for binary in [arguments.onrush, arguments.beside] if binary]
    print(f"| case | figure | {' | '.join(binary.name for binary in binaries)} |")
    print("|---|---|" + "--:|" * len(binaries))
    has_failed = False
    for name in arguments.cases or CASES:
        columns = [measure(name, binary) for binary in binaries]
        has_failed |= not columns[0]
        for figure in columns[0]:
            cells = [f"{round(column[figure], 3):g}" if figure in column else "-" for column in columns]
            print(f"| {name} | {figure} | {' | '.join(cells)} |", flush=True)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
