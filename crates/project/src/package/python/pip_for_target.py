"""Runs pip with the markers of another platform, which are the first argument, as JSON.

pip's own options for other platforms choose wheels, but leave the markers at the values of this machine.
"""

import importlib
import json
import runpy
import sys


def main() -> None:
    target = json.loads(sys.argv.pop(1))
    markers = importlib.import_module("pip._vendor.packaging.markers")
    vars(markers)["default_environment"] = lambda: dict(target)
    if not markers.Marker(f"platform_version == '{target['platform_version']}'").evaluate():
        sys.exit("this pip cannot evaluate markers for the nodes' Python; install uv")
    runpy.run_module("pip", run_name="__main__", alter_sys=True)


main()
