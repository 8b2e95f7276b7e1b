"""Judges the report of the Autobahn test suite, whose index.json is the argument."""

import collections
import json
import re
import sys
from pathlib import Path

# These cases send messages above the limit of 64 KiB, and must be closed with 1009.
TOO_LARGE = re.compile(r"9\.[1-6]\.\d+")
# Except these, which are exactly at the limit.
AT_THE_LIMIT = {"9.1.1", "9.2.1"}

# NON-STRICT: the gateway checks UTF-8 when a message is complete, as RFC 6455 allows.
ACCEPTED = {"OK", "NON-STRICT", "INFORMATIONAL"}


def judge(case: str, result: dict[str, object]) -> str:
    if TOO_LARGE.fullmatch(case) and case not in AT_THE_LIMIT:
        return "closed with 1009" if result["remoteCloseCode"] == 1009 else "FAILED"
    if result["behavior"] in ACCEPTED and result["behaviorClose"] in ACCEPTED:
        return str(result["behavior"])
    return "FAILED"


def main() -> int:
    results = json.loads(Path(sys.argv[1]).read_text())["onrush"]
    verdicts = {case: judge(case, result) for case, result in results.items()}
    failed = [case for case, verdict in verdicts.items() if verdict == "FAILED"]
    for case in failed:
        print(f"FAILED: {case}: {results[case]}")
    print(", ".join(f"{count} {verdict}" for verdict, count in collections.Counter(verdicts.values()).most_common()))
    return 1 if failed or not results else 0


if __name__ == "__main__":
    sys.exit(main())
