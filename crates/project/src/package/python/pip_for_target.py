"""Runs pip with the markers of another platform, which are the first argument, as JSON.

pip's own options for other platforms choose wheels, but leave the markers at the values of this machine. Before
version 24.1, pip also compares `Requires-Python` with its own interpreter.
"""

import importlib
import json
import runpy
import sys


def resolve_for_python(version: str) -> None:
    resolver = importlib.import_module("pip._internal.resolution.resolvelib.resolver").Resolver
    initialize = resolver.__init__

    def initialize_for_target(self: object, *arguments: object, **options: object) -> None:
        options["py_version_info"] = tuple(int(number) for number in version.split("."))
        initialize(self, *arguments, **options)

    resolver.__init__ = initialize_for_target


def main() -> None:
    target = json.loads(sys.argv.pop(1))
    markers = importlib.import_module("pip._vendor.packaging.markers")
    vars(markers)["default_environment"] = lambda: dict(target)
    if not markers.Marker(f"platform_version == '{target['platform_version']}'").evaluate():
        sys.exit("this pip cannot evaluate markers for the nodes' Python; install uv")
    try:
        resolve_for_python(target["python_full_version"])
    except (AttributeError, ImportError):
        sys.exit("this pip cannot choose packages for the nodes' Python; install uv")
    runpy.run_module("pip", run_name="__main__", alter_sys=True)


main()
