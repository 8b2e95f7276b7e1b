"""What is deployed: edition 1 before the link breaks, and edition 2 while it is broken."""

import json
import sys
from pathlib import Path
from typing import Any

from linked_cluster import Node

PROGRAM = Path(__file__).with_name("program.py").read_text()

DEFAULTS = """[defaults]
runtime = "process"
source = "code"
http = true
timeout = "5s"
environment = {{ JOURNAL = "{journal}" }}
"""

# `keyed` and `single` are deployed only once, so that only their secret changes.
LASTING = """
[function.keyed]
secrets = ["key"]

[function.single]
concurrency = 1
secrets = ["key"]

[function.removed]

[[route]]
function = "keyed"
path = "/cached"
methods = ["GET"]
filters = [{ use = "cache", ttl = "1h" }]
"""

CHANGING = """
[function.app]
channels = ["live"]

[function.since-{edition}]

[[schedule]]
name = "tick-{edition}"
function = "app"
path = "/tick-{edition}"
every = "1s"

[[trigger]]
name = "uploaded"
function = "app"
path = "/uploaded-{edition}"
objects = {{ store = "files", prefix = "kept/", on = ["put"] }}

[workflow.flow]
steps = ["app/step-{edition}", "app/last-step"]
"""


class Project:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.journal = root / "journal.log"
        self.journal.touch()

    def deploy_lasting(self, node: Node) -> None:
        self.up(node, 0, LASTING)

    def deploy(self, node: Node, edition: int) -> None:
        self.up(node, edition, CHANGING.format(edition=edition))

    def up(self, node: Node, edition: int, tables: str) -> None:
        folder = self.root / f"edition-{edition}"
        bootstrap = folder / "code/bootstrap"
        bootstrap.parent.mkdir(parents=True, exist_ok=True)
        bootstrap.write_text(f"#!{sys.executable} -S\n" + PROGRAM.replace("EDITION = 0", f"EDITION = {edition}"))
        bootstrap.chmod(0o755)
        (folder / "onrush.toml").write_text(DEFAULTS.format(journal=self.journal) + tables)
        node.run("up", "-f", str(folder))

    def set_secret(self, node: Node, name: str, edition: int) -> None:
        file = self.root / f"secret-{name}"
        file.write_text(str(edition))
        node.run("secret", "set", name, f"@{file}")

    def remove_function(self, node: Node) -> None:
        """An earlier attempt that seemed to fail may have removed it."""
        if node.read("/v1/namespaces/default/functions/removed") is not None:
            node.run("remove", "removed")

    def calls(self, path: str) -> list[dict[str, Any]]:
        """The calls so far whose path starts like this."""
        complete_lines = self.journal.read_text().split("\n")[:-1]
        return [call for call in map(json.loads, complete_lines) if call["path"].startswith(path)]
