"""Offers ten times each memory limit to a node, and compares the growth of its resident memory with the limit."""

import argparse
import asyncio
import contextlib
import resource
import sys
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import scenarios
from scenarios import KIB, MIB
from trial import Trial

OFFERED_FACTOR = 10
MAX_GROWTH_FACTOR = 1.25


@dataclass
class Limit:
    mib: int
    offer: Callable[[Trial, int], Awaitable[None]]
    settings: str = ""
    # False if a slow client holds nothing of it: the kernel takes the response, or an instance has a copy.
    has_slow_clients: bool = True


LIMITS = {
    "cache": Limit(256, partial(scenarios.cache_replies, size=MIB)),
    "cache-large": Limit(256, partial(scenarios.cache_replies, size=8 * MIB)),
    "cache-forms": Limit(256, scenarios.cache_compressed_forms),
    "purges": Limit(16, scenarios.flood_purges, has_slow_clients=False),
    "cache-small": Limit(
        64, partial(scenarios.cache_replies, size=8 * KIB), 'tune.sharing.cache-bytes = "64MiB"', has_slow_clients=False
    ),
    # With the second copy of hot content.
    "files": Limit(256 + 64, scenarios.download_files),
    "indexes": Limit(256, scenarios.load_indexes, has_slow_clients=False),
    "function-cache": Limit(32, partial(scenarios.fill_function_caches, functions=1), has_slow_clients=False),
    "function-caches": Limit(128, partial(scenarios.fill_function_caches, functions=8), has_slow_clients=False),
    "history-owner": Limit(128, partial(scenarios.publish_events, measures_gateway=False)),
    "history-gateway": Limit(128, partial(scenarios.publish_events, measures_gateway=True)),
    "instance": Limit(128, partial(scenarios.allocate_memory, per_call=1280 * MIB)),
    "instances": Limit(256, partial(scenarios.allocate_memory, per_call=32 * MIB), 'tune.wasm.memory-total = "256MiB"'),
    # These two with the limit for bodies that are being received.
    "queue": Limit(64 + 64, scenarios.queue_calls),
    "sql": Limit(64 + 32, scenarios.queue_queries, 'tune.wasm.egress.allow-networks = ["127.0.0.1/32"]'),
    "uploads": Limit(64, scenarios.upload_objects, "tune.objects.max-uploads = 128"),
}


async def measure_growth(binary: Path, limit: Limit, is_slow: bool) -> int:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        trial = Trial(stack, binary, work, limit.settings, is_slow)
        await limit.offer(trial, OFFERED_FACTOR * limit.mib * MIB)
        await asyncio.sleep(1)
    return trial.growth


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x chaos memory", description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the onrush to check")
    parser.add_argument("--limit", action="append", choices=LIMITS, help="only this limit; can be repeated")
    arguments = parser.parse_args()
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    misses = 0
    for name in arguments.limit or LIMITS:
        limit = LIMITS[name]
        for is_slow in (False, True) if limit.has_slow_clients else (False,):
            growth = asyncio.run(measure_growth(arguments.binary.resolve(), limit, is_slow)) / MIB
            is_miss = growth > MAX_GROWTH_FACTOR * limit.mib
            misses += is_miss
            figures = f"limit {limit.mib:3} MiB, growth {growth:4.0f} MiB, {growth / limit.mib:.2f} times"
            print(f"{name:16} {'slow' if is_slow else 'fast'} clients: {figures}{'  MISS' * is_miss}", flush=True)
    return 1 if misses else 0


if __name__ == "__main__":
    sys.exit(main())
