#!/usr/bin/env python3
"""Checks that the commands and requests of a released build work with a later one.

Usage: released_commands.py NEW_ONRUSH               compare with the recorded results of commit 8bc6bc6
       released_commands.py OLD_ONRUSH NEW_ONRUSH    compare with an old build, and also use its command line
       released_commands.py --record OLD_ONRUSH      write released_results.jsonl, after a change of the steps

Each run sends the same commands and requests to new nodes on loopback. Runs against the new build must have the exit
codes and statuses of the old build, and output of the same shape:

- JSON has all fields of the old build, with the same types. It may have more.
- Tables begin with the same columns.
- In other text, the words that scripts look for begin as many lines.

Prints the differences, and exits with 1 if there are any. `onrush dev` is not tested, because its ports are fixed.
"""

import collections
import dataclasses
import hashlib
import http.client
import json
import pathlib
import shlex
import signal
import subprocess
import sys
import tempfile
import urllib.parse

import released_steps as steps

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from node_process import NodeProcess, environment

ROOT = pathlib.Path(__file__).resolve().parents[2]
RECORDED = pathlib.Path(__file__).with_name("released_results.jsonl")
TIMEOUT = 120
# Words at the beginning of lines that scripts look for.
PROMISED_WORDS = {"deployed", "unchanged", "error:", "gateway", "api", "peer", "ready", "Serving"}


@dataclasses.dataclass
class Result:
    """What a command or a request has returned."""

    # The exit code or the HTTP status.
    code: int
    shape: object
    output: str


def stop_node(node):
    return Result(node.stop(), shape_of_output(node.output()), node.output())


def shape_of(value):
    """The fields and types of a JSON document."""
    if isinstance(value, dict):
        return {key: shape_of(field) for key, field in value.items()}
    if isinstance(value, list):
        return [shape_of(item) for item in value[:1]]
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return "number"
    return type(value).__name__


def shape_of_output(text):
    """The shape of JSON, JSON lines, or text."""
    for document in (text, text.split("\n", 1)[0]):
        try:
            return shape_of(json.loads(document))
        except ValueError:
            pass
    lines = [line.split() for line in text.splitlines() if line.strip()]
    first_words = collections.Counter(words[0] for words in lines)
    tables = [words for words in lines if len(words) > 1 and all(word.isalpha() and word.isupper() for word in words)]
    return {"columns": tuple(tables[0] if tables else ())} | {word: first_words[word] for word in PROMISED_WORDS}


def differences(old, new, path=""):
    """What is missing or different in the second shape."""
    if "NoneType" in (old, new) or old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for key, shape in old.items():
            if key in new:
                yield from differences(shape, new[key], f"{path}.{key}")
            else:
                yield f"{path}.{key} is missing"
    elif isinstance(old, list) and isinstance(new, list):
        for one, other in zip(old, new):
            yield from differences(one, other, f"{path}[]")
    elif not (isinstance(old, tuple) and isinstance(new, tuple) and new[: len(old)] == old):
        yield f"{path}: {new!r} instead of {old!r}"


def run_command(binary, command, directory, **variables):
    """Runs one command of the command line."""
    done = subprocess.run(
        [binary, *shlex.split(command.line)],
        input=command.stdin,
        capture_output=True,
        text=True,
        cwd=directory,
        env=environment(**variables),
        timeout=TIMEOUT,
    )
    shape = {
        "stdout": repr(done.stdout) if command.exact else shape_of_output(done.stdout),
        # The rest of standard error is for people.
        "stderr": shape_of_output(done.stderr) if done.returncode else None,
    }
    return Result(done.returncode, shape, done.stdout + done.stderr)


def run_serve(binary, directory):
    """`onrush serve`: the first line of standard error, a request, and the end after Ctrl-C."""
    line = ["serve", "hello.wasm", "--addr", "127.0.0.1:0"]
    process = subprocess.Popen([binary, *line], stderr=subprocess.PIPE, text=True, cwd=directory, env=environment())
    first_line = process.stderr.readline()
    url = first_line.split()[-1] if first_line.startswith("Serving HTTP on ") else "http://127.0.0.1:1"
    response = send_request(steps.Request("GET /"), url)
    process.send_signal(signal.SIGINT)
    shape = shape_of_output(first_line) | {"status": response.code}
    return Result(process.wait(TIMEOUT), shape, first_line)


def send_request(request, url):
    """Sends an HTTP request."""
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=TIMEOUT)
    is_document = isinstance(request.body, dict)
    method, path = request.line.split()
    connection.request(
        method,
        path,
        json.dumps(request.body) if is_document else request.body,
        {"content-type": "application/json"} if is_document else {},
    )
    response = connection.getresponse()
    text = response.read().decode(errors="replace")
    connection.close()
    shape = shape_of(json.loads(text)[request.member]) if request.member else shape_of_output(text)
    return Result(response.status, shape, text)


def run_steps(client, server, directory):
    """Sends everything to new nodes. Returns what was sent, each with its result."""
    component = (ROOT / "examples/prebuilt/hello.wasm").read_bytes()
    steps.write_files(directory, component)
    results = [("onrush serve", run_serve(client, directory))]

    def run(commands, binary=client, **variables):
        for command in commands:
            results.append((f"onrush {command.line}", run_command(binary, command, directory, **variables)))

    with NodeProcess(server, directory / "node", "--insecure", name="released") as node:
        node.start()
        run(steps.commands(), ONRUSH_API=node.addresses["api"])
        digest = hashlib.sha256(component).hexdigest()
        for request in steps.requests(digest, component):
            result = send_request(request, node.addresses["gateway" if request.to_gateway else "api"])
            results.append((request.line.replace(digest, "DIGEST"), result))
        results.append(("onrush start", stop_node(node)))
    run(steps.commands_without_a_node(), ONRUSH_API=node.addresses["api"])
    # These read and write the data directory of the node's build.
    run(steps.recovery_commands(), binary=server)
    with NodeProcess(server, directory / "private", name="released") as node:
        node.start()
        run(steps.private_commands(), ONRUSH_API=node.addresses["api"], ONRUSH_TOKEN="@private/admin-token")
        results.append(("onrush start, private", stop_node(node)))
    return results


def run_all(client, server):
    """Runs the steps in a temporary directory."""
    client, server = (str(pathlib.Path(binary).resolve()) for binary in (client, server))
    with tempfile.TemporaryDirectory(prefix="onrush-released-") as scratch:
        return run_steps(client, server, pathlib.Path(scratch))


def write_recorded(results):
    """Stores codes and shapes, one step per line."""
    records = ({"sent": sent, "code": result.code, "shape": result.shape} for sent, result in results)
    RECORDED.write_text("".join(json.dumps(record, sort_keys=True) + "\n" for record in records))


def read_recorded():
    """The stored results. JSON has no tuples, so the columns of tables are converted back."""

    def restore_columns(shape):
        return (shape | {"columns": tuple(shape["columns"])}) if "columns" in shape else shape

    records = (json.loads(line, object_hook=restore_columns) for line in RECORDED.read_text().splitlines())
    return [(record["sent"], Result(record["code"], record["shape"], "")) for record in records]


def report_differences(name, expected, results):
    """Prints the steps whose results differ. Returns their number."""
    if [sent for sent, _ in expected] != [sent for sent, _ in results]:
        sys.exit(f"{RECORDED.name} has other steps: run released_commands.py --record OLD_ONRUSH")

    count = 0
    for (sent, wanted), (_, result) in zip(expected, results, strict=True):
        found = [f"code {result.code} instead of {wanted.code}"] if result.code != wanted.code else []
        found += differences(wanted.shape, result.shape)
        if found:
            count += 1
            print(f"{name}: {sent}", *found, result.output.strip()[:500], sep="\n  ", end="\n\n")
    return count


def main():
    """Records the results of an old build, or compares a new build with them."""
    match sys.argv[1:]:
        case ["--record", old]:
            write_recorded(run_all(old, old))
            return
        case [old, new]:
            expected, clients = run_all(old, old), {"old-client": old, "new-client": new}
        case [new] if not new.startswith("-"):
            expected, clients = read_recorded(), {"new-client": new}
        case _:
            sys.exit(__doc__)

    count = sum(report_differences(name, expected, run_all(client, new)) for name, client in clients.items())
    print(f"{len(expected)} commands and requests ({', '.join(clients)}): {count} differences")
    sys.exit(count > 0)


if __name__ == "__main__":
    main()
