"""What a script costs that returns stored content, beside the same content without a script."""

import json
import os
import re
import shutil
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from cluster import ROOT, Node, cluster
from javascript import processor_seconds
from load import Figures, count_successes

ENGINES = ["snapshot", "v8"]
FUNCTION = """[function.{engine}]
source = "bindings.js"
engine = "{engine}"
stores = ["data"]
assets = {{ directory = "public", function-first = ["/files/*"] }}
pictures = true
"""
# A regular expression for the names of the rows.
ROWS_VARIABLE = "BINDINGS_ROWS"
TURNS = 3
TURN_SECONDS = 0.3
LISTED_KEYS = 500
PICTURE = "cdn-cgi/image/width=400"

PHOTO = (ROOT / "examples/poster/sample.jpg").read_bytes()
SMALL = b"0123456789" * 100
FILE = SMALL * 100
TEXT = b"A line of the text, with 50 characters in all.   \n" * 10_000
PROSE = "Die Straße führt – wie man weiß – nach Köln.\n".encode() * 10_000
LARGE = SMALL * 10_000


@dataclass(frozen=True)
class Row:
    name: str
    # Of the function, and the same without a script: below `/v1`, or else of the function.
    path: str
    baseline: str
    is_right: Callable[[bytes], bool]


def is_list(body: bytes) -> bool:
    return len(json.loads(body)["keys"]) == LISTED_KEYS


def is_variant(body: bytes) -> bool:
    return body.startswith(PHOTO[:2]) and len(body) < len(PHOTO)


ROWS = [
    Row("file of 100 kB", "files/a.bin", "a.bin", FILE.__eq__),
    Row("key of 1 kB", "key/small", "v1/keys/data/small", SMALL.__eq__),
    Row("key of 500 kB as text", "key/text", "v1/keys/data/text", TEXT.__eq__),
    Row("list of 500 keys", "list/item", "v1/keys/data?prefix=item", is_list),
    Row("object of 1 kB", "object/small", "v1/objects/data/small", SMALL.__eq__),
    Row("object of 10 MB", "object/large", "v1/objects/data/large", LARGE.__eq__),
    Row("object of 500 kB as text", "text/text", "v1/objects/data/text", TEXT.__eq__),
    Row("the same, not ASCII", "text/prose", "v1/objects/data/prose", PROSE.__eq__),
    Row("picture of an object", f"{PICTURE}/object/photo", f"{PICTURE}/photo.jpg", is_variant),
]


def deploy(node: Node) -> None:
    project = node.directory.with_name("project")
    (project / "public/files").mkdir(parents=True)
    for name, content in [("a.bin", FILE), ("files/a.bin", FILE), ("photo.jpg", PHOTO)]:
        (project / "public" / name).write_bytes(content)
    shutil.copy(Path(__file__).with_name("scripts") / "bindings.js", project)
    routes = "".join(f'[[route]]\nhost = "{engine}.example"\nfunction = "{engine}"\n' for engine in ENGINES)
    (project / "onrush.toml").write_text("".join(FUNCTION.format(engine=engine) for engine in ENGINES) + routes)
    node.run("up", "-f", str(project / "onrush.toml"))

    objects = {"small": SMALL, "text": TEXT, "prose": PROSE, "large": LARGE, "photo": PHOTO}
    stored = {f"objects/data/{name}": content for name, content in objects.items()}
    stored |= {"keys/data/small": SMALL, "keys/data/text": TEXT}
    stored |= {f"keys/data/item-{number}": b"1" for number in range(LISTED_KEYS)}
    for path, content in stored.items():
        urllib.request.urlopen(urllib.request.Request(node.url(f"/v1/{path}", "api"), content, method="PUT")).close()


def micros_per_call(node: Node, row: Row, path: str, engine: str) -> float:
    """Of the node and the processes of its engines."""
    is_rest = path.startswith("v1/")
    url = node.url(f"/{path}", "api" if is_rest else "gateway")
    host = node.address("api") if is_rest else f"{engine}.example"
    with urllib.request.urlopen(urllib.request.Request(url, headers={"host": host})) as response:
        if response.status != 200 or not row.is_right(response.read()):
            raise RuntimeError(f"{path} has a wrong response on {engine}")
    before = processor_seconds(node.pid())
    calls = count_successes(url, 8, TURN_SECONDS, "-H", f"Host: {host}")
    return (processor_seconds(node.pid()) - before) / calls * 1e6


def measure(node: Node, row: Row) -> Figures:
    """The first turn warms up."""
    systems = {"baseline": (row.baseline, ENGINES[0])} | {engine: (row.path, engine) for engine in ENGINES}
    turns = [{name: micros_per_call(node, row, *it) for name, it in systems.items()} for _ in range(TURNS + 1)][1:]
    figures = {f"{row.name}: {name}, µs": median(turn[name] for turn in turns) for name in systems}
    for engine in ENGINES:
        figures[f"{row.name}: {engine}, ratio"] = median(turn[engine] / turn["baseline"] for turn in turns)
    return figures


def bindings(binary: Path) -> Figures:
    """Files, keys and objects through a script on each engine, beside static files and REST."""
    deno = os.environ.get("ONRUSH_DENO") or shutil.which("deno")
    figures: Figures = {}
    with cluster(binary, 1, f'deno = "{deno}"\n' if deno else "") as [node]:
        deploy(node)
        for row in ROWS:
            if re.search(os.environ.get(ROWS_VARIABLE, ""), row.name):
                figures |= measure(node, row)
    return figures
