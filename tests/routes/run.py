"""Tries to get past the filters of routes, with real servers behind the gateway. Exits with 1 if a request does."""

import argparse
import sys
import tempfile
from pathlib import Path

from attacks import generate
from real_servers import SERVERS, check_servers


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x chaos routes", description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the onrush to check")
    parser.add_argument("--server", action="append", choices=SERVERS, help="only this server (repeatable)")
    parser.add_argument("--requests", type=int, default=2000, help="requests per server and guard (default: 2000)")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()

    binary = arguments.binary.resolve()
    requests = generate(arguments.seed, arguments.requests)
    with tempfile.TemporaryDirectory() as work:
        faults = check_servers(binary, arguments.server or SERVERS, requests, Path(work))
    print(f"faults: {faults}")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
