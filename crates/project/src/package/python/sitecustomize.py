"""Hides the packages of the node's Python from a function that lists its own. Those of a base image stay."""

import os
import site
import sys


def hide_packages_of_node() -> None:
    listed = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    # The node adds this folder only on a base image.
    if "/var/runtime" in listed or sys.prefix != sys.base_prefix:
        return
    folders = {os.path.abspath(folder) for folder in site.getsitepackages()} - set(listed)
    sys.path[:] = [folder for folder in sys.path if folder not in folders]

    # What their .pth files have installed, such as setuptools' replacement for distutils.
    def is_of_node(name: str) -> bool:
        module = sys.modules.get(name)
        paths = [getattr(module, "__file__", None) or "", *getattr(module, "__path__", [])]
        return any(path.startswith(folder + os.sep) for path in paths for folder in folders)

    sys.meta_path[:] = [finder for finder in sys.meta_path if not is_of_node(finder.__module__)]
    for name in [name for name in sys.modules if is_of_node(name)]:
        del sys.modules[name]


hide_packages_of_node()
