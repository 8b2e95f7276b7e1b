"""Runs the web-platform-tests of a folder as scripts on a node, and compares them with the expected failures."""

import argparse
import contextlib
import http.client
import json
import posixpath
import re
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from expectations import Expectations, Result
from node_process import NodeProcess

HERE = Path(__file__).resolve().parent
EXPECTED = HERE / "expected.txt"
HARNESS = "resources/testharness.js"
AREAS = """
    url encoding streams compression WebCryptoAPI console dom/abort dom/events FileAPI/blob FileAPI/file xhr/formdata
    fetch/api/headers fetch/api/request fetch/api/response fetch/api/body webidl/ecmascript-binding/es-exceptions
    html/webappapis/atob html/webappapis/microtask-queuing html/webappapis/structured-clone html/webappapis/timers
""".split()


def resolve(file: str, reference: str) -> str:
    """The path, from the suite's root and with a leading slash, that `reference` has in `file`."""
    return posixpath.normpath(posixpath.join("/", posixpath.dirname(file), reference))


def build_requests(folder: Path, file: str) -> list[dict[str, object]]:
    """What the shim needs to run `file`, once for each of its variants."""

    def read(path: str) -> str:
        return (folder / path.lstrip("/")).read_text(encoding="utf-8", errors="replace")

    def metadata(key: str) -> list[str]:
        return re.findall(rf"^// *META: *{key}=(.*?) *$", test, re.MULTILINE)

    # Each eval has its own scope for `const`, so the scripts are joined. The test decides on strict mode.
    test = read(file)
    mode = '"use strict"' if re.search(r"^['\"]use strict['\"]", test, re.MULTILINE) else ""
    source = "\n;".join([mode, *(read(resolve(file, script)) for script in metadata("script")), test])

    paths = {resolve(file, name) for name in re.findall(r"""["'`]([\w./-]+\.json)["'`]""", source)}
    resources = {path: read(path) for path in paths if (folder / path[1:]).is_file()}
    title = next(iter(metadata("title")), None)
    common = {"harness": read(HARNESS), "source": source, "resources": resources, "title": title}
    return [{**common, "url": f"https://wpt.invalid/{file}{variant}"} for variant in metadata("variant") or [""]]


def run_file(gateway: str, folder: Path, file: str) -> list[Result]:
    try:
        requests = build_requests(folder, file)
    except FileNotFoundError as error:
        return [Result(file, "(file)", f"{error.filename} does not exist")]

    results = []
    for request in requests:
        with contextlib.closing(http.client.HTTPConnection(gateway.removeprefix("http://"))) as connection:
            connection.request("POST", "/function/wpt", json.dumps(request).encode())
            response = connection.getresponse()
            body = response.read().decode()
        for name, error in json.loads(body) if response.status == 200 else [("(file)", f"{response.status} {body}")]:
            results.append(Result(file, escape(name), error and escape(error)))
    return results


def escape(text: str) -> str:
    """Names and messages contain line breaks and lone surrogates."""
    return text.encode("unicode_escape").decode()


def run_areas(binary: Path, folder: Path, files: dict[str, list[str]], expectations: Expectations) -> list[Result]:
    """Prints a row for each area."""
    results = []
    with tempfile.TemporaryDirectory() as work, NodeProcess(binary, Path(work) / "node", "--insecure") as node:
        node.start()
        # Without `egress`, no test can reach another host.
        node.run("deploy", "wpt", "--js", str(HERE / "shim.js"), "--timeout", "120s", "--memory", "512MiB")

        for area, area_files in files.items():
            selected = [file for file in area_files if not expectations.is_skipped(file)]
            subtests = [result for file in selected for result in run_file(node.addresses["gateway"], folder, file)]
            passed = sum(result.error is None for result in subtests)
            rate = f"{1000 * passed // len(subtests) / 10} %" if subtests else "-"
            counts = f"{len(selected)} of {len(area_files)} files"
            print(f"{area:40} {passed:6} of {len(subtests):6} {rate:>8}   {counts}", flush=True)
            results += subtests
    return results


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x wpt", description=__doc__)
    parser.add_argument("folder", type=Path, help="a copy of the suite")
    parser.add_argument("filters", nargs="*", default=[], metavar="filter", help="run only paths that contain one")
    parser.add_argument("--binary", type=Path, required=True, metavar="FILE", help="the onrush to test")
    parser.add_argument("--update", action="store_true", help=f"rewrite {EXPECTED.name} to match the results")
    options = parser.parse_intermixed_args()
    if options.update and options.filters:
        parser.error("--update takes no filter, because a line of the list can cover files that would not run")
    if not (options.folder / HARNESS).is_file():
        sys.exit(f"no test ran: {options.folder} has no {HARNESS}: expected a copy of the web-platform-tests")

    files = {}
    for area in AREAS:
        paths = sorted(str(path.relative_to(options.folder)) for path in (options.folder / area).rglob("*.any.js"))
        if not paths:
            print(f"{area:40} not in the folder")
        elif selected := [path for path in paths if any(text in path for text in options.filters or [""])]:
            files[area] = selected

    expectations = Expectations(EXPECTED)
    results = run_areas(options.binary.resolve(), options.folder, files, expectations) if files else []
    if not results:
        sys.exit("no test ran: no file matches, or all matching files are skipped")

    problems, updated = expectations.compare(results, is_full_run=not options.filters)
    print(*problems, f"{len(results)} subtests, {len(problems)} differences from {EXPECTED.name}", sep="\n")
    if options.update:
        EXPECTED.write_text(updated)
        return 0
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
