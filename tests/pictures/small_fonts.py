"""Fonts whose glyphs are bars, so that a test can read from a picture which glyphs it has, and in which order."""

import itertools
import struct

from PIL import Image


def bar_font(heights: dict[str, int], family: str = "Bars", weight: int = 400, **more: bytes) -> bytes:
    """Each character is one em wide. Heights are in hundredths of an em. Glyphs count from 1, by character."""
    characters = sorted(heights)
    count = len(characters) + 1

    def bar(top: int) -> bytes:
        return struct.pack(">5hHH4B8hxx", 1, 200, 0, 800, top, 3, 0, 1, 1, 1, 1, 200, 0, 600, 0, 0, top, 0, -top)

    glyphs = [b""] + [bar(heights[it] * 10) if heights[it] else b"" for it in characters]
    groups = b"".join(struct.pack(">3I", ord(it), ord(it), index + 1) for index, it in enumerate(characters))
    name = family.encode("utf-16-be")
    names = b"".join(struct.pack(">6H", 3, 1, 0x409, kind, len(name), 0) for kind in (1, 6))
    tables = {
        "OS/2": struct.pack(">4H70x", 0, 1000, weight, 5),
        "cmap": struct.pack(">4HI2H3I", 0, 1, 3, 10, 12, 12, 0, 16 + len(groups), 0, count - 1) + groups,
        "glyf": b"".join(glyphs),
        "head": struct.pack(">I8xI2H16x4h2H3h", 0x10000, 0x5F0F3CF5, 0, 1000, 0, 0, 1000, 1000, 0, 8, 2, 1, 0),
        "hhea": struct.pack(">I3hH22xH", 0x10000, 1000, -200, 0, 1000, count),
        "hmtx": struct.pack(">Hh", 1000, 200) * count,
        "loca": struct.pack(f">{count + 1}I", 0, *itertools.accumulate(map(len, glyphs))),
        "maxp": struct.pack(">I3H22x", 0x10000, count, 4, 1),
        "name": struct.pack(">3H", 0, 2, 30) + names + name,
        "post": struct.pack(">2I2h20x", 0x30000, 0, -100, 50),
    } | more
    head, body = struct.pack(">IH6x", 0x10000, len(tables)), b""
    for tag, data in sorted(tables.items()):
        head += tag.encode() + struct.pack(">3I", 0, 12 + 16 * len(tables) + len(body), len(data))
        body += data + bytes(-len(data) % 4)
    return head + body


def colr_font(emoji: str, paint: bytes) -> bytes:
    """The emoji has a paint of COLR version 1. Glyph 1 is a bar of 90, glyph 2 one of 40. Colours are red and blue."""
    colr = struct.pack(">2H2IH5I", 1, 0, 0, 0, 0, 34, 0, 0, 0, 0) + struct.pack(">IHI", 1, 3, 10) + paint
    cpal = struct.pack(">4HIH", 0, 2, 1, 2, 14, 0) + bytes([0, 0, 255, 255, 255, 0, 0, 255])
    return bar_font({"\x01": 90, "\x02": 40, emoji: 0}, "Layers", COLR=colr, CPAL=cpal)


def solid_glyph(glyph: int, color: int) -> bytes:
    return b"\x0a\0\0\x06" + struct.pack(">HBHh", glyph, 2, color, 1 << 14)


def gradient_glyph(glyph: int, kind: int = 4) -> bytes:
    """From red at the bottom to blue at 90. Kind 4 is linear, and 8 a sweep."""
    stops = struct.pack(">BH", 0, 2) + struct.pack(">hHh", 0, 0, 1 << 14) + struct.pack(">hHh", 1 << 14, 1, 1 << 14)
    return b"\x0a\0\0\x06" + struct.pack(">HB2xB6h", glyph, kind, 16, 0, 0, 0, 900, 100, 0) + stops


def composite(source: bytes, mode: int, backdrop: bytes) -> bytes:
    return b"\x20\0\0\x08" + bytes([mode]) + (8 + len(source)).to_bytes(3) + source + backdrop


def read_bars(picture: Image.Image, size: int) -> list[int]:
    """The heights of the dark bars in one line, from left to right, to the nearest ten."""
    dark = picture.convert("L").point(lambda value: value < 128)
    columns = [dark.crop((x, 0, x + 1, dark.height)).histogram()[1] for x in range(dark.width)]
    return [round(max(run) / size * 10) * 10 for has_ink, run in itertools.groupby(columns, bool) if has_ink]
