"""Breaks one link at a time, between each pair of roles, while clients use every feature that keeps state. Needs root.

After 15 s, no ready node may give an old or wrong answer, and nothing acknowledged may be lost.
"""

import argparse
import dataclasses
import fnmatch
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from linked_cluster import ROLES, Link, linked_cluster
from trial import Result, Trial

LINKS = {
    str(link): link
    for one, other in itertools.combinations(ROLES, 2)
    for protocol in ("tcp", "udp", "all")
    for link in (Link(one, other, False, protocol), Link(other, one, False, protocol), Link(one, other, True, protocol))
}
HEADINGS = ("link", "result", "answered", "refused", "dropped", "catalog from", "took", "not ready")
ROW = "{:<28} {:<7} {:>8} {:>7} {:>7} {:>12} {:>7}  {}"


def play(link: Link, binary: Path, logs: Path) -> None:
    """Leaves the result beside the logs."""
    if os.getpid() != 1:
        sys.exit("a case changes the firewall, so it runs only in the namespaces that this script creates")
    with tempfile.TemporaryDirectory() as root:
        # In memory, so that a busy disk does not decide the result.
        subprocess.run(["mount", "-t", "tmpfs", "disk", root], check=True)
        try:
            with linked_cluster(binary, Path(root)) as nodes:
                result = Trial(link, nodes, Path(root)).play()
        finally:
            for log in Path(root).glob("*.log"):
                shutil.copy(log, logs)
            subprocess.run(["umount", "--lazy", root], check=True)
    (logs / "result.json").write_text(json.dumps(dataclasses.asdict(result)))


def play_in_namespaces(name: str, binary: Path, logs: Path) -> tuple[Result, float]:
    """Also returns the seconds. When the first process of the namespaces ends, the kernel ends the others."""
    started = time.monotonic()
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    command += [sys.executable, "-B", __file__, name, "--inside", "--binary", str(binary), "--logs", str(logs)]
    with (logs / "clients.log").open("wb") as log:
        has_ended = subprocess.run(command, stdout=log, stderr=log, check=False).returncode == 0
    if has_ended:
        result = Result(**json.loads((logs / "result.json").read_text()))
    else:
        last_line = (logs / "clients.log").read_text().strip().rpartition("\n")[2]
        result = Result(faults=[f"the case has not ended: {last_line}"])
    return result, time.monotonic() - started


def print_row(name: str, result: Result, seconds: float, logs: Path) -> str:
    """Returns the verdict. A link that carried no packet has tested nothing."""
    verdict = "FAILED" if result.faults else "passed" if result.dropped_packets else "unused"
    figures = [result.answered, result.refused, result.dropped_packets, f"{result.grace_seconds:.0f} s"]
    print(ROW.format(name, verdict, *figures, f"{seconds:.0f} s", ", ".join(result.unready) or "-"), flush=True)
    by_feature = itertools.groupby(sorted(set(result.faults)), lambda fault: fault.partition(":")[0])
    for _, faults in by_feature:
        first, *others = faults
        print(f"    {first}" + (f" (and {len(others)} more)" if others else ""), flush=True)
    if result.faults:
        print(f"    logs: {logs}", flush=True)
    return verdict


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x chaos nodes links", description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help="a name, or a pattern such as '*-tcp'; default: all")
    parser.add_argument("--list", action="store_true", help="only print the names of the cases")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--logs", type=Path, required=True, help="the directory for the logs of each case")
    parser.add_argument("--jobs", type=int, default=1, help="how many cases run at a time; default: 1")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    patterns = arguments.cases or ["*"]
    if unknown := [pattern for pattern in patterns if not fnmatch.filter(LINKS, pattern)]:
        parser.error(f"no case matches {unknown[0]}: --list prints their names")
    names = [name for name in LINKS if any(fnmatch.fnmatch(name, pattern) for pattern in patterns)]
    if arguments.list:
        print("\n".join(names))
        return 0
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    binary, logs = arguments.binary.resolve(), arguments.logs.resolve()
    if arguments.inside:
        play(LINKS[names[0]], binary, logs)
        return 0

    print(ROW.format(*HEADINGS), flush=True)
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = pool.map(lambda name: play_in_namespaces(name, binary, logs / name), names)
        verdicts = Counter(print_row(name, *result, logs / name) for name, result in zip(names, results, strict=True))
    print(", ".join(f"{count} {verdict}" for verdict, count in verdicts.items()))
    return 1 if verdicts["FAILED"] else 0


if __name__ == "__main__":
    sys.exit(main())
