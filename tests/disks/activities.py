"""What a node is doing when its disk fills. Each activity ends once its work is done, which nobody helps with."""

import contextlib
import signal
import subprocess
import time
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from key_ledger import LARGE_BYTES, KeyLedger
from node_process import environment, wait_until
from small_cluster import SmallNode, expect, file_bytes, repeating, request, wait_until_healthy

TESTS = Path(__file__).resolve().parents[1]
MIB = 1 << 20
ECHO = "/function/echo"


@dataclass
class Trial:
    nodes: list[SmallNode]
    keys: KeyLedger
    # Is on none of the nodes' disks.
    scratch: Path
    full_seconds: float
    calls: int = 0

    def start_cluster(self) -> None:
        for node in self.nodes:
            node.start()
            wait_until(node.is_ready, node.name)
        self.keys.write("small/first", b"1")
        wait_until_healthy(self.nodes)
        self.nodes[0].run("deploy", "echo", "--wasm", str(TESTS / "guests/prebuilt/echo-c.wasm"))

    def leader_of_keys(self) -> SmallNode:
        status = next(node for node in self.nodes if node.process).status()
        leader = next(group["leader"] for group in status["groups"] if group["name"] == "keys")
        name = next(member["name"] for member in status["nodes"] if member["id"] == leader)
        return next(node for node in self.nodes if node.name == name)

    def fill_for_a_moment(self, node: SmallNode, path: str = ECHO, expected: int = 200) -> None:
        """Resumes the node on a full disk. Its gateway must answer each call, while keys are written through all."""
        restarts = node.restarts
        node.fill_disk()
        with repeating(self.keys.add_small_key, 0.05):
            # What the node frees is taken too.
            with repeating(node.fill_disk, 0.005):
                node.send_signal(signal.SIGCONT)
                end = time.monotonic() + self.full_seconds
                while time.monotonic() < end:
                    status, body = request(node.gateway, "GET", path)
                    expect(status == expected, f"a call on the full disk got {status} {body[:300]!r}")
                    self.calls += 1
                    time.sleep(0.05)
                expect(node.restarts == restarts and not node.has_exited(), f"{node.name} has exited on the full disk")
            node.free_disk()


def has_table(node: SmallNode) -> bool:
    with contextlib.suppress(FileNotFoundError), (node.keys / "snapshot").open("rb") as snapshot:
        return snapshot.read(13) == b"onrush table "
    return False


def conversion(trial: Trial) -> None:
    """An old cluster moves its keys from memory to a table."""
    archive = TESTS / "processes/released/full-group-39fae0af.tar.xz"
    for node in trial.nodes:
        subprocess.run(["tar", "-xJf", archive, "--no-same-owner", "-C", node.disk, node.name], check=True)
        node.start()
    for number in range(63):
        trial.keys.record(f"large/{number}", b"%08d" % number * 131_072)

    node = trial.nodes[0]
    node.pause_when(lambda: any(node.keys.glob("table-*/CURRENT")), "a conversion")
    expect(not has_table(node), "the conversion ended too early")
    # That cluster has no function, and accepts none before its conversion.
    trial.fill_for_a_moment(node, expected=404)
    wait_until(lambda: has_table(node), "the conversion")


def flush(trial: Trial) -> None:
    """The leader writes its recent changes to its table."""
    trial.start_cluster()
    node = trial.leader_of_keys()
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(trial.keys.write_large_keys, range(160))
        node.pause_when(lambda: file_bytes(node.keys, "table-*/incoming-*") > MIB, "a flush")
        trial.fill_for_a_moment(node)
        writes.result()
    wait_until(lambda: file_bytes(node.keys, "table-*/*.sst") > 30 * MIB, "a flush")


def begin_snapshot(trial: Trial) -> tuple[SmallNode, SmallNode]:
    """Returns the sender and the receiver, which is paused with a part of the table."""
    trial.start_cluster()
    receiver = next(node for node in trial.nodes if node is not trial.leader_of_keys())
    receiver.kill()
    # More log than the leader keeps for a follower.
    for _ in range(3):
        trial.keys.write_large_keys(range(100))
    sender = trial.leader_of_keys()

    known = set(receiver.keys.glob("table-*"))
    receiver.start()
    receiver.pause_when(lambda: {path.parent for path in receiver.keys.glob("table-*/CURRENT")} - known, "a snapshot")
    return sender, receiver


def receive_snapshot(trial: Trial) -> None:
    """A voter that was away receives the table."""
    _, receiver = begin_snapshot(trial)
    trial.fill_for_a_moment(receiver)
    wait_until_healthy(trial.nodes)
    wait_until(lambda: len(list(receiver.keys.glob("table-*"))) == 1, "the deletion of unused tables")


def send_snapshot(trial: Trial) -> None:
    """The leader sends its table to a voter that was away."""
    sender, receiver = begin_snapshot(trial)
    sender.fill_disk()
    receiver.send_signal(signal.SIGCONT)
    trial.fill_for_a_moment(sender)


def compaction(trial: Trial) -> None:
    """A table gives back the space of deleted keys."""
    trial.start_cluster()
    trial.keys.write_large_keys(range(260))
    node = trial.nodes[0]
    for number in range(260):
        if number % 2:
            trial.keys.write(f"large/{number}", None)

    def has_shrunk() -> bool:
        return file_bytes(node.keys, "table-*/*") < 150 * LARGE_BYTES

    node.pause_when(lambda: node.has_thread("raft-compact"), "a compaction")
    expect(not has_shrunk(), "the compaction ended too early")
    trial.fill_for_a_moment(node)
    wait_until(has_shrunk, "the space of deleted keys")


def check_backup(trial: Trial, file: Path, expected: dict[str, bytes | None], number: int) -> None:
    """Restores it as the node with this number."""
    node = SmallNode(trial.nodes[0].binary, trial.scratch, trial.nodes[0].log.parent, number)
    node.seed = node.peer
    restore = [str(node.binary), "restore", str(file), "--insecure", "--data-dir", str(node.data)]
    result = subprocess.run(restore, capture_output=True, text=True, env=environment())
    expect(result.returncode == 0, f"the backup cannot be restored: {result.stderr.strip()}")
    node.start()
    try:
        wait_until(node.is_ready, "the restored node")
        trial.keys.check(node, expected)
    finally:
        node.kill()


def backup(trial: Trial) -> None:
    """A node sends a backup, which a command writes to the same disk."""
    trial.start_cluster()
    trial.keys.write_large_keys(range(100))
    expected = dict(trial.keys.acknowledged)
    node = trial.nodes[0]
    folder = node.disk / "backups"
    folder.mkdir()
    file = folder / "backup"
    node.run("backup", str(file))

    def start(target: Path) -> subprocess.Popen[str]:
        command = node.command("backup", str(target))
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment())

    elsewhere = trial.scratch / "backups"
    elsewhere.mkdir()
    with start(file) as to_full_disk, start(elsewhere / "backup") as to_other_disk:
        size = file.stat().st_size
        node.pause_when(lambda: file_bytes(folder, "*") > size + MIB and file_bytes(elsewhere, "*") > MIB, "a backup")
        expect(to_full_disk.poll() is None and to_other_disk.poll() is None, "a backup ended too early")
        trial.fill_for_a_moment(node)
        errors = [process.communicate(timeout=120)[1].strip() for process in (to_full_disk, to_other_disk)]
    expect(to_full_disk.returncode == 0 or "No space" in errors[0], f"the error hides the full disk: {errors[0]}")
    expect(list(folder.iterdir()) == [file], "a failed backup has left a file")
    expect(to_other_disk.returncode == 0, f"a node with a full disk has not sent its backup: {errors[1]}")
    # The first one is the previous backup, unless its replacement has succeeded.
    for number, result in enumerate([file, elsewhere / "backup"]):
        check_backup(trial, result, expected, 4 + number)


def unpacking(trial: Trial) -> None:
    """A node unpacks the package of a program."""
    trial.start_cluster()
    package = trial.scratch / "package.zip"
    with zipfile.ZipFile(package, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("bootstrap", '#!/bin/sh\nexec /usr/bin/python3 -m http.server "$PORT" --bind 127.0.0.1\n')
        archive.writestr("large", bytes(100 * MIB))
        archive.writestr("last", "complete")

    node = trial.nodes[2]
    with ThreadPoolExecutor() as pool:
        deploy = pool.submit(trial.nodes[0].run, "deploy", "files", "--process", str(package), "--http")
        node.pause_when(lambda: file_bytes(node.data, "*/program-*/large") > MIB, "to unpack")
        expect(not file_bytes(node.data, "*/program-*/last"), "the package was unpacked too early")
        trial.fill_for_a_moment(node, "/function/files/last")
        deploy.result()

    def has_unpacked() -> bool:
        request(node.gateway, "GET", "/function/files/last")
        return file_bytes(node.data, "*/program-*/last") > 0

    wait_until(has_unpacked, "the package")
    expect(file_bytes(node.data, "*/program-*/large") == 100 * MIB, "a part of the first attempt is left")
    expect(request(node.gateway, "GET", "/function/files/last") == (200, b"complete"), "the program does not answer")


ACTIVITIES: dict[str, Callable[[Trial], None]] = {
    activity.__name__.replace("_", "-"): activity
    for activity in (conversion, flush, receive_snapshot, send_snapshot, compaction, backup, unpacking)
}
