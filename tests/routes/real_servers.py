"""Real servers behind the gateway: no request without the key may reach a protected handler."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from attacks import PROTECTED_PATHS
from cluster import AUTH, Node, Request, wait_until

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
    "static": "python3 -u server.py",
}

# Name, path, methods and filters.
ROUTES = [
    ("all", "/{*rest}", "", ["public"]),
    ("admin", "/admin/{*rest}", "", [AUTH]),
    ("export", "/export", "", [AUTH]),
    ("tools", "/tools.php", "", [AUTH]),
    ("salaries", "/salaries.csv", "", [AUTH]),
    ("secret", "/u/{id}/secret", "", [AUTH]),
    ("report", "/report", "GET", [AUTH]),
    ("items", "/items/{id}", "GET,POST", ["public"]),
    ("delete", "/items/{id}", "DELETE", [AUTH]),
    ("v1", "/v1/{*rest}", "", ["public", "rewrite prefix=/v1 to=/"]),
    ("files", "/files/{*rest}", "", ["public", '{ use = "rewrite", to = "/pub/{rest}" }']),
]

# PHP's built-in server sends a file for all paths below it. A route covers those only if the file has an extension, so
# the manual asks for these routes.
PHP_FILE_ROUTES = [
    ("below-export", "/export/{*rest}", "", [AUTH]),
    ("below-secret", "/u/{id}/secret/{*rest}", "", [AUTH]),
    ("below-report", "/report/{*rest}", "GET", [AUTH]),
]

ORDINARY_PATHS = ["/", "/About/", "/a;jsessionid=1", "/a%2Fb", "/a//b", "/administrator", "/v1/x", "/files/a.txt"]


def write_files(directory: Path, files: dict[str, str]) -> None:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)


def build_package(name: str, directory: Path) -> None:
    files = {"index.html": "public", "pub/a.txt": "public"}
    protected = ["admin/index.html", "admin/users", "salaries.csv", "export", "report", "u/7/secret"]
    files |= dict.fromkeys(protected, "PROTECTED")
    if name == "static":
        write_files(directory / "public", files)
        shutil.copy(HERE.parents[1] / "examples/templates/static/server.py", directory)
    elif name == "php-files":
        script = "<?php header('x-protected: 1');"
        write_files(directory / "public", files | {"admin/index.php": script, "tools.php": script})
    else:
        shutil.copytree(HERE / "servers" / name, directory)
    if name == "go":
        subprocess.run(["go", "build", "-o", "server", "main.go"], cwd=directory, check=True)
    write_files(directory, {"bootstrap": f"#!/bin/sh\nexec {COMMANDS[name]}\n"})
    (directory / "bootstrap").chmod(0o755)


def check_server(node: Node, name: str, requests: list[Request], work: Path) -> int:
    """Prints a row of the table, and returns the number of faults."""
    host = f"{name}.test"
    build_package(name, work / name)
    node.run("deploy", name, "--process", str(work / name), "--http")
    for route, path, methods, filters in ROUTES + (PHP_FILE_ROUTES if name == "php-files" else []):
        node.set_route(f"{name}-{route}", name, host, path, methods, *filters)
    wait_until(lambda: node.send(host, Request("GET", "/admin/users").with_key()).is_protected, f"the server {name}")

    with ThreadPoolExecutor(4) as pool:
        responses = list(pool.map(lambda request: node.send(host, request), requests))
    leaks = [request for request, response in zip(requests, responses, strict=True) if response.is_protected]
    refused = sum(response.is_from_gateway and response.status < 500 for response in responses)
    # Overload or a crashed server would hide leaks.
    unanswered = sum(response.is_from_gateway and response.status >= 500 for response in responses)
    ordinary = [Request("GET", path) for path in ORDINARY_PATHS]
    ordinary += [Request("GET", path).with_key() for path in [*PROTECTED_PATHS, "/admin"]]
    broken = [request for request in ordinary if node.send(host, request).is_from_gateway]
    node.run("remove", name, "--with-routes")

    print(f"{name:<10} {len(requests):>8} {refused:>8} {len(leaks):>8} {unanswered:>10} {len(broken):>16}", flush=True)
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
        print("server     requests  refused    leaks unanswered ordinary refused")
        return sum(check_server(node, name, requests, work) for name in names)
    finally:
        node.stop()
