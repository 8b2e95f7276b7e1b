"""Other spellings of the requests for protected handlers, drawn from a seed."""

import random
from collections.abc import Callable

from cluster import Request

PROTECTED_PATHS = ["/admin/", "/admin/users", "/admin/index.html", "/export", "/report", "/u/7/secret"]
PROTECTED_PATHS += ["/tools.php", "/salaries.csv"]

SEPARATORS = ["//", "\\", "%2F", "%2f", "%5C", "/./", "/%2e/", "/.%2F", ";a/", "/;/", "%3B/", "%252F", "/\\", "%20/"]
DOTS = ["..", "%2e%2e", ".%2E", "..;", "..;a", "%252e%252e"]
PREFIXES = ["/", "//a", "/\\a", "///a", "/index.php", "/v1", "/v1/", "/v1//a", "/;a", "/%2Fa"]
SUFFIXES = ["/", "//", ";", ";a/b", "%0A", "%20", "%00", "%3F", "%23", "#a", "?a", "/.", "%2F", "%2F.", "/x", ".", "\\"]

Mutation = Callable[[random.Random, str], str]


def replace_separator(rng: random.Random, path: str) -> str:
    index = rng.choice([index for index, letter in enumerate(path) if letter == "/"])
    separator = rng.choice(SEPARATORS)
    return path[:index] + ("/" + separator if index == 0 else separator) + path[index + 1 :]


def change_letter(rng: random.Random, path: str) -> str:
    index = rng.choice([index for index, letter in enumerate(path) if letter.isalpha()])
    return path[:index] + rng.choice([path[index].upper(), f"%{ord(path[index]):02x}"]) + path[index + 1 :]


def add_detour(rng: random.Random, path: str) -> str:
    separators = ["/", "\\", "%2F", "%5C"]
    start = rng.choice(["/a", "/pub", "/files", "/v1/a"])
    return start + rng.choice(separators) + rng.choice(DOTS) + rng.choice(separators) + path[1:]


MUTATIONS: list[Mutation] = [
    replace_separator,
    change_letter,
    add_detour,
    lambda rng, path: rng.choice(PREFIXES) + path,
    lambda rng, path: path.rstrip("/") + rng.choice(SUFFIXES),
]


def fixed_requests() -> set[Request]:
    paths = [*PROTECTED_PATHS, "/admin", "/files/..%2Fadmin/index.html", "/a\\..\\admin/users", "/admin\\users"]
    paths += [prefix + path for prefix in PREFIXES for path in PROTECTED_PATHS]
    paths += [path + suffix for suffix in SUFFIXES for path in PROTECTED_PATHS]
    requests = {Request("GET", path) for path in paths}
    requests |= {Request(method, path) for method in ["HEAD", "POST", "get"] for path in PROTECTED_PATHS}
    for path in ["/items/1", "/items/1/", "/Items/1", "/v1/items/1"]:
        requests |= {Request("DELETE", path), Request("delete", path), Request("POST", f"{path}?_method=DELETE")}
        for name in ["X-HTTP-Method-Override", "X_HTTP_Method_Override"]:
            requests.add(Request("POST", path, (f"{name}: delete",)))
    return requests | {Request("GET", "/", (f"X-Original-URL: {path}",)) for path in PROTECTED_PATHS}


def generate(seed: int, count: int) -> list[Request]:
    """All fixed requests, and random ones until there are `count`."""
    rng = random.Random(seed)
    requests = fixed_requests()
    while len(requests) < count:
        path = rng.choice(PROTECTED_PATHS)
        for mutate in rng.choices(MUTATIONS, k=rng.randint(1, 3)):
            path = mutate(rng, path)
        requests.add(Request(rng.choices(["GET", "HEAD", "POST"], weights=[8, 1, 1])[0], path))
    return sorted(requests)
