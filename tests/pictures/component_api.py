"""A client of the picture component, which runs as an ordinary function."""

import io
import json
import math
import struct
import urllib.error
import urllib.request
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from PIL import Image, ImageChops, ImageStat


class RefusedError(Exception):
    """The source or an output was refused."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(f"{status} {code}: {message}")


@dataclass
class Reply:
    summary: dict[str, Any]
    outputs: list[bytes | RefusedError]
    master: bytes


@dataclass
class Component:
    url: str

    def call(self, source: bytes, *outputs: dict[str, Any], fonts: Sequence[bytes] = (), master: bool = False) -> Reply:
        lengths = [len(font) for font in fonts]
        text = json.dumps({"source": len(source), "fonts": lengths, "master": master, "outputs": outputs}).encode()
        body = b"".join([struct.pack(">I", len(text)), text, source, *fonts])
        try:
            with urllib.request.urlopen(self.url, body, timeout=120) as response:
                reply = io.BytesIO(response.read())
        except urllib.error.HTTPError as error:
            refusal = json.load(error)
            raise RefusedError(error.code, refusal["code"], refusal["message"]) from None
        summary = json.loads(reply.read(struct.unpack(">I", reply.read(4))[0]))
        made = summary["outputs"]
        files = [RefusedError(**it["error"]) if "error" in it else reply.read(it["length"]) for it in made]
        return Reply(summary, files, reply.read())

    def file(self, source: bytes, *transforms: dict[str, Any], fonts: Sequence[bytes] = (), **output: Any) -> bytes:
        """One output, which must be what the reply says."""
        reply = self.call(source, {"transforms": transforms, **output}, fonts=fonts)
        [file], [described] = reply.outputs, reply.summary["outputs"]
        if isinstance(file, RefusedError):
            raise file
        opened = read(file)
        assert opened.size == (described["width"], described["height"])
        assert Image.MIME[str(opened.format)] == described["type"]
        return file

    def picture(self, source: bytes, *transforms: dict[str, Any], **output: Any) -> Image.Image:
        return read(self.file(source, *transforms, **output))


# The tests set its URL when they start.
component = Component("")


def read(file: bytes | RefusedError) -> Image.Image:
    if isinstance(file, RefusedError):
        raise file
    return Image.open(io.BytesIO(file))


def psnr(found: Image.Image, expected: Image.Image) -> float:
    """In decibels, and infinite for equal pixels."""
    assert found.size == expected.size, (found.size, expected.size)
    difference = ImageChops.difference(found.convert("RGB"), expected.convert("RGB"))
    mean_square = sum(rms**2 for rms in ImageStat.Stat(difference).rms) / 3
    return 10 * math.log10(255**2 / mean_square) if mean_square else math.inf
