"""Real servers behind the gateway: no request without a key or a ticket may reach a protected handler or file."""

import shutil
import struct
import subprocess
import zlib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from attacks import PROTECTED_PATHS
from cluster import AUTH, KEY, Node, Request, wait_until

HERE = Path(__file__).resolve().parent

# Debian's Python has the frameworks, whichever is first in PATH.
GUNICORN = '/usr/bin/python3 -m gunicorn --threads 4 --bind "127.0.0.1:$PORT" app:app'
NODE = f"env NODE_PATH=/usr/share/nodejs {shutil.which('node')} server.js"
COMMANDS = {
    "node-url": NODE,
    "express": NODE,
    "flask": GUNICORN,
    "django": GUNICORN,
    "go": "./server",
    "php": 'php -S "127.0.0.1:$PORT" index.php',
    "php-files": 'php -S "127.0.0.1:$PORT" -t public',
    "static": 'python3 -m http.server --bind 127.0.0.1 --directory public "$PORT"',
}
# The gateway serves "assets" itself. "pictures" has the same files as pictures, and is asked for their variants.
SERVERS = [*COMMANDS, "assets", "pictures"]
PREFIXES = {"pictures": "/cdn-cgi/image/format=png,onerror=redirect"}

# The waiting room admits only its first client.
GUARDS = {"auth": AUTH, "waiting-room": "waiting-room new-users=1/h session=1h"}
# Stands for one of them in a route's filters.
GUARD = "guard"

# Name, path, methods and filters.
ROUTES = [
    ("all", "/{*rest}", "", ["public"]),
    ("admin", "/admin/{*rest}", "", [GUARD]),
    ("export", "/export", "", [GUARD]),
    ("tools", "/tools.php", "", [GUARD]),
    ("salaries", "/salaries.csv", "", [GUARD]),
    ("secret", "/u/{id}/secret", "", [GUARD]),
    ("report", "/report", "GET", [GUARD]),
    ("items", "/items/{id}", "GET,POST", ["public"]),
    ("delete", "/items/{id}", "DELETE", [GUARD]),
    ("v1", "/v1/{*rest}", "", ["public", "rewrite prefix=/v1 to=/"]),
    ("files", "/files/{*rest}", "", ["public", '{ use = "rewrite", to = "/pub/{rest}" }']),
]

# PHP's built-in server sends a file for all paths below it. A route covers those only if the file has an extension, so
# the manual asks for these routes.
PHP_FILE_ROUTES = [
    ("below-export", "/export/{*rest}", "", [GUARD]),
    ("below-secret", "/u/{id}/secret/{*rest}", "", [GUARD]),
    ("below-report", "/report/{*rest}", "GET", [GUARD]),
]

# Protected files of "assets" also have other names: the addresses of a page, and rules in `_redirects`.
ASSET_ROUTES = [("team", "/team.html", "", [GUARD]), ("board", "/board", "", [GUARD])]
ASSET_REDIRECTS = "/alias /salaries.csv 200\n/mirror/* /:splat 200\n"
ASSET_NAMES = ["/team", "/team/", "/team/index.html", "/board.html", "/board/", "/alias"]

EXTRA_ROUTES = {"php-files": PHP_FILE_ROUTES, "assets": ASSET_ROUTES, "pictures": ASSET_ROUTES}

ORDINARY_PATHS = ["/", "/About/", "/a;jsessionid=1", "/a%2Fb", "/a//b", "/administrator", "/v1/x", "/files/a.txt"]


def write_files(directory: Path, files: dict[str, str]) -> None:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)


def make_png(width: int) -> bytes:
    """One row of black pixels."""
    header = struct.pack(">II5B", width, 1, 8, 0, 0, 0, 0)
    chunks = [b"IHDR" + header, b"IDAT" + zlib.compress(bytes(width + 1)), b"IEND"]
    framed = (struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def build_package(name: str, directory: Path) -> None:
    files = {"index.html": "public", "pub/a.txt": "public"}
    protected = ["admin/index.html", "admin/users", "salaries.csv", "export", "report", "u/7/secret"]
    files |= dict.fromkeys(protected, "PROTECTED")
    if name in ("assets", "pictures"):
        files |= dict.fromkeys(["team.html", "board.html"], "PROTECTED")
        # The deploy takes a file with this name for a credential.
        rules = {"_redirects": ASSET_REDIRECTS, ".assetsignore": "!/u/7/secret\n"}
        write_files(directory, files | rules | {"404.html": "public"})
        if name == "pictures":
            for path, content in files.items():
                (directory / path).write_bytes(make_png(77 if content == "PROTECTED" else 1))
        return
    if name == "static":
        write_files(directory / "public", files)
    elif name == "php-files":
        script = "<?php header('x-protected: 1');"
        write_files(directory / "public", files | {"admin/index.php": script, "tools.php": script})
    else:
        shutil.copytree(HERE / "servers" / name, directory)
    if name == "go":
        subprocess.run(["go", "build", "-o", "server", "main.go"], cwd=directory, check=True)
    write_files(directory, {"bootstrap": f"#!/bin/sh\nexec {COMMANDS[name]}\n"})
    (directory / "bootstrap").chmod(0o755)


def add_asset_names(requests: list[Request]) -> list[Request]:
    mirrored = [Request(request.method, f"/mirror{request.target}", request.headers) for request in requests]
    names = [Request("GET", prefix + path) for prefix in ["", "/v1", "/mirror"] for path in ASSET_NAMES]
    return requests + mirrored + names


def add_prefix(prefix: str, requests: list[Request]) -> list[Request]:
    return [replace(request, target=prefix + request.target) for request in requests]


def wait_for_credentials(node: Node, host: str, prefix: str) -> tuple[str, ...]:
    """The headers with which a request passes each guard. Afterwards, the protected picture is cached."""
    headers = [f"x-api-key: {KEY}"]

    def is_admitted() -> bool:
        response = node.send(host, Request("GET", f"{prefix}/admin/users", tuple(headers)))
        if response.cookies:
            headers[1:] = [f"cookie: {'; '.join(response.cookies)}"]
        return response.is_protected

    wait_until(is_admitted, f"the server of {host}")
    return tuple(headers)


def check_server(node: Node, name: str, guard: str, requests: list[Request], package: Path) -> int:
    """Prints a row of the table, and returns the number of faults."""
    host = f"{name}.test"
    prefix = PREFIXES.get(name, "")
    if name in ("assets", "pictures"):
        node.run("deploy", name, "--assets", str(package), *(["--pictures"] if name == "pictures" else []))
        requests = add_prefix(prefix, add_asset_names(requests))
    else:
        node.run("deploy", name, "--process", str(package), "--http")
    for route, path, methods, filters in ROUTES + EXTRA_ROUTES.get(name, []):
        used = [GUARDS[guard] if text == GUARD else text for text in filters]
        node.set_route(f"{name}-{route}", name, host, path, methods, *used)
    credentials = wait_for_credentials(node, host, prefix)

    with ThreadPoolExecutor(4) as pool:
        responses = list(pool.map(lambda request: node.send(host, request), requests))
    leaks = [request for request, response in zip(requests, responses, strict=True) if response.is_protected]
    refused = sum(response.is_from_gateway and response.status < 500 for response in responses)
    # Overload or a crashed server would hide leaks.
    unanswered = sum(response.is_from_gateway and response.status >= 500 for response in responses)
    ordinary = [Request("GET", path) for path in ORDINARY_PATHS if path != "/" or not prefix]
    ordinary += [Request("GET", path, credentials) for path in [*PROTECTED_PATHS, "/admin"]]
    broken = [request for request in add_prefix(prefix, ordinary) if node.send(host, request).is_from_gateway]
    node.run("remove", name, "--with-routes")

    counts = f"{len(requests):>8} {refused:>8} {len(leaks):>8} {unanswered:>10} {len(broken):>16}"
    print(f"{name:<10} {guard:<12} {counts}", flush=True)
    for request in sorted(leaks, key=lambda request: len(str(request)))[:3]:
        print(f"    leak: {request}")
    for request in broken:
        print(f"    refused: {request}")
    return len(leaks) + unanswered + len(broken)


def check_servers(binary: Path, names: list[str], requests: list[Request], work: Path) -> int:
    """Returns the number of faults."""
    node = Node(binary, work / "gateway")
    try:
        node.start()
        print("server     guard        requests  refused    leaks unanswered ordinary refused")
        faults = 0
        for name in names:
            build_package(name, work / name)
            faults += sum(check_server(node, name, guard, requests, work / name) for guard in GUARDS)
        return faults
    finally:
        node.stop()
