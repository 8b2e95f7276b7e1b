"""Statements and transactions on a PostgreSQL database."""

import json
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

from .encoding import segment
from .transport import Transport

IsolationLevel = Literal["Serializable", "RepeatableRead", "ReadCommitted", "ReadUncommitted"]


@dataclass(frozen=True)
class QueryResult:
    """What one statement has returned."""

    rows: list[dict[str, Any]]
    row_count: int | None
    """The rows that it returned or changed; none for statements such as `CREATE TABLE`."""
    command: str


class Database:
    """A database, from `database()`. No connection is held between requests."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self._path = f"/v1/sql/{segment(name)}"

    def query(self, text: str, parameters: Sequence[Any] = ()) -> QueryResult:
        """Runs one statement, with values for `$1`, `$2` and so on."""
        return _to_result(self._send(_to_statement(text, parameters), {}))

    def transaction(
        self,
        statements: Iterable[str | tuple[str, Sequence[Any]]],
        *,
        isolation_level: IsolationLevel | None = None,
        read_only: bool = False,
    ) -> list[QueryResult]:
        """Runs all statements or none."""
        queries = [_to_statement(entry) if isinstance(entry, str) else _to_statement(*entry) for entry in statements]
        headers = {"neon-batch-read-only": "true"} if read_only else {}
        if isolation_level:
            headers["neon-batch-isolation-level"] = isolation_level
        return [_to_result(result) for result in self._send({"queries": queries}, headers)["results"]]

    def _send(self, document: dict[str, Any], headers: dict[str, str]) -> Any:
        # Raises for NaN within a dictionary, and for half of a surrogate pair.
        body = json.dumps(document, allow_nan=False, ensure_ascii=False).encode()
        return self._transport.request("POST", self._path, body, headers).json()


def _to_statement(text: str, parameters: Sequence[Any] = ()) -> dict[str, Any]:
    if not isinstance(parameters, list | tuple):
        raise ValueError("invalid parameters: expected a list or a tuple of values for $1, $2 and so on")
    return {"query": text, "params": _to_parameter(parameters)}


def _to_parameter(value: Any) -> Any:
    match value:
        case None | str() | int() | dict():
            return value
        case float() if math.isfinite(value):
            return value
        case float() | Decimal() | UUID():
            return str(value)
        case date() | time():
            return value.isoformat()
        case timedelta():
            return f"{value // timedelta(microseconds=1)} microseconds"
        case bytes() | bytearray() | memoryview():
            return "\\x" + value.hex()
        case list() | tuple():
            return [_to_parameter(element) for element in value]
        case _:
            raise ValueError(f"invalid parameter of type {type(value).__name__}: pass it as text")


def _parse_bytes(text: str) -> bytes | str:
    return bytes.fromhex(text[2:]) if text.startswith("\\x") else text


# The ids of a type and of its array in `pg_type`.
_TYPES: dict[tuple[int, int], Callable[[Any], Any]] = {
    (17, 1001): _parse_bytes,
    (20, 1016): int,
    (700, 1021): float,
    (701, 1022): float,
    (1082, 1182): date.fromisoformat,
    (1083, 1183): time.fromisoformat,
    (1114, 1115): datetime.fromisoformat,
    (1184, 1185): datetime.fromisoformat,
    (1700, 1231): Decimal,
}
_PARSERS = {type_id: parse for ids, parse in _TYPES.items() for type_id in ids}


def _to_result(document: dict[str, Any]) -> QueryResult:
    types = {field["name"]: field["dataTypeID"] for field in document["fields"]}
    for name, type_id in types.items():
        if parse := _PARSERS.get(type_id):
            for row in document["rows"]:
                row[name] = _parse_value(row[name], parse)
    return QueryResult(document["rows"], document["rowCount"], document["command"])


def _parse_value(value: Any, parse: Callable[[Any], Any]) -> Any:
    if isinstance(value, list):
        return [_parse_value(element, parse) for element in value]
    try:
        return None if value is None else parse(value)
    except (ValueError, ArithmeticError):
        # Python has no such value, as for the time `infinity`.
        return value
