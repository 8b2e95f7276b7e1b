"""Routes that an older build has stored: what it refused stays refused, beside it and after it."""

import itertools
from functools import partial
from pathlib import Path

from cluster import AUTH, Node, Request, wait_until

HELLO = Path(__file__).resolve().parents[2] / "examples/prebuilt/hello.wasm"
IP_ALLOW = "ip-allow allow=192.0.2.1"

# Function, host, path, methods and filter.
ROUTES = [
    ("one", "closed.test", "/{*rest}", "", AUTH),
    ("two", "closed.test", "/pub/{*rest}", "", "public"),
    ("one", "open.test", "/{*rest}", "", "public"),
    ("two", "open.test", "/pub/{*rest}", "GET", IP_ALLOW),
    ("one", "open.test", "/report", "GET", AUTH),
    ("one", "open.test", "/login", "POST", "rate-limit rate=1000/s"),
    ("one", "get.test", "/{*rest}", "GET", IP_ALLOW),
    ("two", "get.test", "/pub/{*rest}", "", "public"),
    ("two", "", "/", "", AUTH),
]
HOSTS = ["closed.test", "open.test", "get.test", "other.test"]
PATHS = ["/", "/x", "/pub", "/pub/", "/pub/x", "/report", "/login"]

Case = tuple[str, Request]


def is_site_guarded(node: Node) -> bool:
    return node.send("site.test", Request("GET", "/x")).status == 401


def collect_statuses(node: Node) -> dict[Case, int]:
    wait_until(lambda: node.send("last.test", Request("GET", "/x")).status == 200, "the routes")
    cases = [(host, Request(method, path)) for host, method, path in itertools.product(HOSTS, ["GET", "POST"], PATHS)]
    return {case: node.send(*case).status for case in cases}


def compare(label: str, before: dict[Case, int], node: Node) -> int:
    """Prints the changes, and returns the number of requests that are served but must not be."""
    after = collect_statuses(node)
    # The only 405 that no guard stands behind.
    may_open = ("open.test", Request("GET", "/login"))
    refused = [case for case, status in before.items() if status in {401, 403, 405} and case != may_open]
    opened = [case for case in refused if after[case] not in {401, 403, 405}]
    print(f"{label}: {len(opened)} of {len(refused)} refused requests are served")
    for (host, request), status in after.items():
        if status != before[host, request]:
            print(f"    {host} {request}: {before[host, request]} -> {status}")
    return len(opened)


def check_upgrade(binary: Path, old_binary: Path, work: Path) -> int:
    """Returns the number of faults."""
    first = Node(old_binary, work / "first")
    second = Node(binary, work / "second")
    try:
        first.start()
        for function in ["one", "two"]:
            first.run("deploy", function, "--wasm", str(HELLO))
        for number, route in enumerate(ROUTES):
            first.set_route(f"r{number}", *route)
        first.set_route("last", "one", "last.test", "/x", "")
        before = collect_statuses(first)

        second.start("--seed", first.addresses["peer"])
        faults = compare("new build beside the old one", before, second)
        second.set_route("site", "one", "site.test", "", "", AUTH)
        for node in [second, first]:
            wait_until(partial(is_site_guarded, node), "a whole site")
        faults += compare("old build beside the new one", before, first)

        first.stop()
        first.binary = binary
        first.start()
        return faults + compare("new build on the old data", before, first)
    finally:
        second.stop()
        first.stop()
