"""Generates the files that the tests of the image service and of the picture component send."""

import io
import struct
import zlib
from pathlib import Path
from typing import Any

from PIL import ExifTags, Image, PngImagePlugin

ROOT = Path(__file__).resolve().parents[2]
PHOTO = ROOT / "examples/image/sample.jpg"
# Files that Pillow cannot write. All show one pattern.
PATTERNS = ROOT / "examples/image-service/samples"
JPEG_PATTERNS = ROOT / "crates/pictures/component/files/samples"
# What CMYK without a profile stands for.
PRESS = JPEG_PATTERNS.parent / "press.icc"


def save(picture: Image.Image, kind: str, **options: Any) -> bytes:
    file = io.BytesIO()
    picture.save(file, kind, **options)
    return file.getvalue()


def photo(size: tuple[int, int] = (320, 213)) -> Image.Image:
    """A photograph without metadata."""
    picture = Image.open(PHOTO).resize(size)
    picture.info.clear()
    return picture


def exif(orientation: int) -> Image.Exif:
    tags = Image.Exif()
    tags[ExifTags.Base.Orientation] = orientation
    return tags


def display_p3() -> bytes:
    """An ICC profile with the primaries of Display P3, adapted to D50, and the curve of sRGB."""

    def fixed(*numbers: float) -> bytes:
        return b"".join(struct.pack(">i", round(number * 65536)) for number in numbers)

    white = fixed(0.9642, 1, 0.8249)
    curve = b"para" + bytes(4) + struct.pack(">HH", 3, 0) + fixed(2.4, 1 / 1.055, 0.055 / 1.055, 1 / 12.92, 0.04045)
    colors = {
        b"wtpt": white,
        b"rXYZ": fixed(0.5151, 0.2412, -0.0011),
        b"gXYZ": fixed(0.2920, 0.6922, 0.0419),
        b"bXYZ": fixed(0.1571, 0.0666, 0.7841),
    }
    tags = {name: b"XYZ " + bytes(4) + color for name, color in colors.items()}
    tags |= {name: curve for name in (b"rTRC", b"gTRC", b"bTRC")}
    start = 132 + 12 * len(tags)
    table, data = b"", b""
    for name, tag in tags.items():
        table += name + struct.pack(">II", start + len(data), len(tag))
        data += tag
    head = struct.pack(">I4xI12s12x4s28x12s48x", start + len(data), 0x04000000, b"mntrRGB XYZ ", b"acsp", white)
    return head + struct.pack(">I", len(tags)) + table + data


def raw_png(size: tuple[int, int], bits: int, rows: bytes) -> bytes:
    """An RGB file that Pillow cannot write: with 16 bits, or with fewer pixels than it claims."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    header = struct.pack(">IIBBBBB", *size, bits, 2, 0, 0, 0)
    return b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


def with_16_bits(picture: Image.Image) -> bytes:
    samples = bytes(byte for sample in picture.tobytes() for byte in (sample, sample ^ 1))
    row = picture.width * 6
    return raw_png(picture.size, 16, b"".join(b"\0" + samples[at : at + row] for at in range(0, len(samples), row)))


def with_alpha(picture: Image.Image) -> Image.Image:
    """Transparent at the top, opaque at the bottom."""
    faded = picture.copy()
    faded.putalpha(Image.linear_gradient("L").resize(picture.size))
    return faded


def pictures() -> dict[str, bytes]:
    """Files that every operation must get right."""
    picture = photo()
    files = {f"orientation-{n}.jpg": save(picture, "JPEG", quality=95, exif=exif(n)) for n in range(1, 9)}
    return files | {
        "orientation-6.png": save(picture, "PNG", exif=exif(6)),
        "orientation-8.webp": save(picture, "WEBP", lossless=True, exif=exif(8)),
        "display-p3.jpg": save(picture, "JPEG", quality=95, icc_profile=display_p3()),
        "display-p3.png": save(picture, "PNG", icc_profile=display_p3()),
        "cmyk.jpg": save(picture.convert("CMYK"), "JPEG", quality=95),
        "gray.jpg": save(picture.convert("L"), "JPEG", quality=95),
        "progressive.jpg": save(picture, "JPEG", quality=95, progressive=True),
        "16-bit.png": with_16_bits(picture),
        "alpha.png": save(with_alpha(picture), "PNG"),
        "palette.png": save(picture.quantize(), "PNG"),
        "plain.bmp": save(picture, "BMP"),
        "sample.jpg": PHOTO.read_bytes(),
    }


def webp_with_exif_prefix(picture: Image.Image) -> bytes:
    """Pillow removes one prefix when it writes the chunk."""
    file = save(picture, "WEBP", lossless=True, exif=b"Exif\0\0" + exif(6).tobytes())
    assert b"Exif\0\0" in file
    return file


def png_with_text(picture: Image.Image, keyword: str, text: str) -> bytes:
    info = PngImagePlugin.PngInfo()
    info.add_text(keyword, text, zip=True)
    return save(picture, "PNG", pnginfo=info)


def unusual_pictures() -> dict[str, bytes]:
    """Files that only have to be read as Pillow reads them."""
    picture = photo()
    xmp, tags = '<rdf:Description tiff:Orientation="8"/>', exif(6).tobytes()
    files = {path.name: path.read_bytes() for path in JPEG_PATTERNS.glob("sampling-*.jpg")}
    return files | {
        "prefix.webp": webp_with_exif_prefix(picture),
        "xmp.webp": save(picture, "WEBP", lossless=True, xmp=xmp.encode()),
        "xmp.jpg": save(picture, "JPEG", quality=95, xmp=xmp.encode()),
        "xmp.png": png_with_text(picture, "XML:com.adobe.xmp", xmp),
        "raw-profile.png": png_with_text(picture, "Raw profile type exif", f"\nexif\n{len(tags)}\n{tags.hex()}\n"),
        "orientation-7.avif": save(picture, "AVIF", exif=exif(7), icc_profile=display_p3()),
        "alpha.avif": save(with_alpha(picture), "AVIF", subsampling="4:4:4"),
        "gray.avif": save(picture.convert("L"), "AVIF", subsampling="4:0:0"),
    }


def animation(kind: str, count: int) -> bytes:
    first, *others = (Image.new("L", (8, 8), number % 2 * 255) for number in range(count))
    return save(first, kind, save_all=True, append_images=others)


def jpeg_bomb() -> bytes:
    file = save(photo(), "JPEG")
    size = file.index(b"\xff\xc0") + 5
    return file[:size] + struct.pack(">HH", 50_000, 50_000) + file[size + 4 :]


def bad_files() -> dict[str, tuple[bytes, str]]:
    """Files that must be refused, each with the code of its error."""
    whole = {kind: save(photo(), kind) for kind in ("JPEG", "PNG", "WEBP", "GIF", "BMP", "AVIF")}
    gif_bomb = whole["GIF"][:6] + struct.pack("<HH", 50_000, 50_000) + whole["GIF"][10:]
    return {f"truncated.{kind}": (file[: len(file) * 2 // 3], "damaged") for kind, file in whole.items()} | {
        "text.jpg": (b"This is not a picture.\n", "not_a_picture"),
        "empty.jpg": (b"", "not_a_picture"),
        "bomb.png": (raw_png((50_000, 50_000), 8, bytes(150_001)), "too_large"),
        "bomb.jpg": (jpeg_bomb(), "too_large"),
        "bomb.gif": (gif_bomb, "too_large"),
        "animation.gif": (animation("GIF", 1_000), "animation"),
        "animation.png": (animation("PNG", 3), "animation"),
        "animation.webp": (animation("WEBP", 3), "animation"),
        "animation.avif": (animation("AVIF", 3), "animation"),
    }
