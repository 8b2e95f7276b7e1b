"""Adds keys to a backup. Restoring them takes a tenth of the time of writing them one by one."""

import os
import zipfile
from pathlib import Path

KEY_DIGITS = 12
VALUE_BYTES = 100
KEYS_PER_PART = 6_000
# The stored format of a part, and its field with the group's revision.
PART_HEAD = b"\x07\x0a\x02\x08\x01"


def field(number: int, content: bytes) -> bytes:
    """A field of protobuf with less than 16 KiB."""
    size = len(content)
    length = [size] if size < 128 else [size & 127 | 128, size >> 7]
    return bytes([number << 3 | 2, *length]) + content


def add_keys(backup: Path, store: str, count: int, namespace: str = "default") -> None:
    """The keys are hexadecimal numbers at equal distances, and their values are random."""
    name = field(1, field(1, namespace.encode()) + field(2, store.encode()))
    entry = field(1, b"K" * KEY_DIGITS) + field(2, b"V" * VALUE_BYTES) + b"\x18\x01"
    row = field(2, name + field(2, entry)).replace(b"%", b"%%")
    template = row.replace(b"K" * KEY_DIGITS, b"%%0%dx" % KEY_DIGITS).replace(b"V" * VALUE_BYTES, b"%b")
    distance = 16**KEY_DIGITS // count

    with zipfile.ZipFile(backup, "a") as archive:
        for first in range(0, count, KEYS_PER_PART):
            values = os.urandom(KEYS_PER_PART * VALUE_BYTES)
            rows = [
                template % ((first + index) * distance, values[index * VALUE_BYTES : (index + 1) * VALUE_BYTES])
                for index in range(min(KEYS_PER_PART, count - first))
            ]
            archive.writestr(f"keys/{namespace}-{first:012}", PART_HEAD + b"".join(rows))
