"""Fills the disk of a voter in each activity that needs space, and frees it again. Needs root.

Calls must be served meanwhile, the work must end by itself, and every node must have all acknowledged writes.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from activities import ACTIVITIES, Trial
from key_ledger import KeyLedger
from small_cluster import BrokenGuaranteeError, small_cluster, wait_until_healthy


def play(name: str, binary: Path, logs: Path, full_seconds: float) -> str:
    """Returns the figures."""
    with tempfile.TemporaryDirectory() as root, small_cluster(binary, Path(root), logs) as nodes:
        trial = Trial(nodes, KeyLedger(nodes), Path(root), full_seconds)
        ACTIVITIES[name](trial)
        wait_until_healthy(nodes)
        trial.keys.write("small/last", b"1")
        for node in nodes:
            trial.keys.check(node, trial.keys.acknowledged)
        restarts = sum(node.restarts for node in nodes)
        return f"{trial.calls} calls served, {len(trial.keys.acknowledged)} keys on each node, {restarts} restarts"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("activities", nargs="*", metavar="ACTIVITY", help=f"default: {', '.join(ACTIVITIES)}")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--logs", type=Path, required=True, help="the directory for the logs of the nodes")
    parser.add_argument("--seconds", type=float, action="append", help="how long a disk is full; default: 1 and 10")
    arguments = parser.parse_args()
    if unknown := set(arguments.activities) - set(ACTIVITIES):
        parser.error(f"unknown activity {min(unknown)}: expected one of {', '.join(ACTIVITIES)}")
    if os.geteuid() != 0:
        parser.error("network and mount namespaces need root")

    # When the first process of these namespaces ends, the kernel ends the others and removes the mounts.
    if os.environ.get("HAS_OWN_NAMESPACES") is None:
        unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], {**os.environ, "HAS_OWN_NAMESPACES": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    failures = 0
    for name in arguments.activities or ACTIVITIES:
        for seconds in arguments.seconds or [1, 10]:
            logs = arguments.logs / f"{name}-{seconds:g}s"
            started = time.monotonic()
            try:
                result = play(name, arguments.binary.resolve(), logs, seconds)
            except (BrokenGuaranteeError, TimeoutError) as error:
                failures += 1
                result = f"FAILED: {error}\n  logs of the nodes: {logs}"
            print(f"{name}, full for {seconds:g} s ({time.monotonic() - started:.0f} s): {result}", flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
