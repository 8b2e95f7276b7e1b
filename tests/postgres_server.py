"""Starts Debian's PostgreSQL on loopback, for the tests and benchmarks that are written in Python."""

import contextlib
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

# PostgreSQL and PgBouncer refuse to run as root.
NOBODY = 65534
SERVER_USER = NOBODY if os.geteuid() == 0 else None


@contextlib.contextmanager
def reserve_port() -> Iterator[int]:
    """A server can share the port of this socket, which never listens."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        yield reservation.getsockname()[1]


class PostgresServer:
    """It trusts every client, and has the role `app`."""

    def __init__(self, directory: Path, port: int) -> None:
        self.programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
        self.directory = directory
        self.port = port
        self.url = f"postgres://app@127.0.0.1:{port}/postgres"
        self.psql = [self.programs / "psql", "-XAtq", f"postgres://postgres@127.0.0.1:{port}/postgres", "-c"]
        if SERVER_USER:
            os.chown(directory, SERVER_USER, SERVER_USER)

    def control(self, *arguments: str, wrapper: Sequence[str] = ()) -> None:
        command = [*wrapper, str(self.programs / "pg_ctl"), "--silent", "-D", str(self.directory / "data"), *arguments]
        subprocess.run(command, user=SERVER_USER, cwd=self.directory, check=True, stdout=subprocess.DEVNULL)

    def query(self, sql: str) -> list[str]:
        return subprocess.check_output([*self.psql, sql], text=True).split()


@contextlib.contextmanager
def start_postgres(wrapper: Sequence[str] = ()) -> Iterator[PostgresServer]:
    """`wrapper` is a command that executes the server, such as taskset."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory, reserve_port() as port:
        server = PostgresServer(Path(directory), port)
        server.control("init", "-o", "--username=postgres --auth=trust --no-sync")
        options = f"-h 127.0.0.1 -p {port} -k {directory}"
        server.control("start", "-l", f"{directory}/log", "-o", options, wrapper=wrapper)
        try:
            server.query("create role app login")
            yield server
        finally:
            server.control("stop", "--mode", "immediate")
