"""Compares the operations of examples/image-service with Pillow, and sends it bad input.

Prints the lowest PSNR of each operation, by format. HTTPS needs the cluster's ca.pem in SSL_CERT_FILE.
"""

import argparse
import io
import math
import os
import re
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import zxingcpp
from PIL import Image, ImageChops, ImageCms, ImageDraw, ImageFont, ImageOps, ImageStat

import image_samples as samples
from image_service_api import CONVERT, CORNERS, PATCH, QR_CODE, ROTATE, SLICES, TEXT, THUMBNAIL, Service

FONT = samples.ROOT / "examples/image-service/font/watermark.ttf"
EXACT = math.inf
# The PSNR in dB that is required at most where a format loses detail.
LOSSY = {"JPEG": 33.0, "GIF": 28.0}

qr_decoders: dict[str, Callable[[Image.Image], list[str]]] = {
    "ZXing": lambda picture: [code.text for code in zxingcpp.read_barcodes(picture)]
}
try:
    from pyzbar import pyzbar

    qr_decoders["ZBar"] = lambda picture: [code.data.decode() for code in pyzbar.decode(picture)]
except ImportError:
    pass

# The PSNR of all comparisons, by operation and kind of format.
measured: defaultdict[tuple[str, str], list[float]] = defaultdict(list)


def convert_profile(picture: Image.Image, source: bytes | None, target: bytes | None) -> Image.Image:
    """Returns RGBA. No profile stands for sRGB."""
    if source == target:
        return picture.convert("RGBA")
    old, new = (io.BytesIO(icc) if icc else ImageCms.createProfile("sRGB") for icc in (source, target))
    mode = "RGBA" if picture.mode == "RGBA" else "RGB"
    intent, flags = ImageCms.Intent.RELATIVE_COLORIMETRIC, ImageCms.Flags.BLACKPOINTCOMPENSATION
    converted = ImageCms.profileToProfile(picture, old, new, intent, mode, flags=flags)
    assert converted
    return converted.convert("RGBA")


def flatten(picture: Image.Image, background: str) -> Image.Image:
    return Image.alpha_composite(Image.new("RGBA", picture.size, background), picture.convert("RGBA")).convert("RGB")


def psnr(found: Image.Image, expected: Image.Image, background: str) -> float:
    difference = ImageChops.difference(flatten(found, background), flatten(expected, background))
    mean_square = sum(rms**2 for rms in ImageStat.Stat(difference).rms) / 3
    return 10 * math.log10(255**2 / mean_square) if mean_square else EXACT


@dataclass
class Source:
    """An uploaded file, and its upright pixels as Pillow reads them."""

    name: str
    pixels: Image.Image
    profile: bytes | None
    format: str

    @staticmethod
    def upload(service: Service, name: str, file: bytes) -> "Source":
        opened = Image.open(io.BytesIO(file))
        pixels, profile = ImageOps.exif_transpose(opened), opened.info.get("icc_profile")
        if opened.mode == "CMYK":
            pixels, profile = convert_profile(pixels, profile or samples.PRESS.read_bytes(), None), None
        return Source(service.upload(name, file), pixels.convert("RGBA"), profile, str(opened.format))

    def compare(self, label: str, found: Image.Image, expected: Image.Image, least: float) -> None:
        """Fails if the PSNR is below `least`, or below what the formats of source and result allow."""
        where = f"{label} of {self.name}"
        assert found.size == expected.size, (where, found.size, expected.size)
        assert label == "convert" or found.format == self.format, (where, found.format)
        if found.format not in ("GIF", "BMP"):
            assert found.info.get("icc_profile") == self.profile, f"{where} lost its profile"
        elif self.profile:
            expected, least = convert_profile(expected, self.profile, None), min(least, 45)
        if found.format == "GIF":
            expected = expected.copy()
            expected.putalpha(expected.getchannel("A").point(lambda alpha: 255 * (alpha >= 128)))
        if self.format == "JPEG":
            # Decoders differ in rounding and in how they upsample colour.
            least = min(least, 38)
        has_alpha = found.format not in ("JPEG", "BMP")
        value = min(psnr(found, expected, background) for background in ("white", "black")[: 1 + has_alpha])
        assert value >= min(least, LOSSY.get(str(found.format), EXACT)), f"{where} as {found.format}: {value:.1f} dB"
        kind = str(found.format) if found.format in LOSSY else "from JPEG" if self.format == "JPEG" else "lossless"
        measured[label, kind].append(value)


def with_layer(picture: Image.Image, layer: Image.Image, corner: tuple[int, int], opacity: float) -> Image.Image:
    faded = layer.copy()
    faded.putalpha(layer.getchannel("A").point(lambda alpha: round(alpha * opacity)))
    result = picture.copy()
    result.alpha_composite(faded, corner)
    return result


def check_rotation(service: Service, source: Source) -> None:
    for angle in (90, 180, -90):
        expected = source.pixels.rotate(angle, expand=True)
        source.compare("rotate, quarters", service.picture(source.name, ROTATE, angle=angle), expected, EXACT)
    # Pillow leaves the edge jagged, unless a transparent border is part of the picture.
    expected = ImageOps.crop(ImageOps.expand(source.pixels, 2).rotate(30, Image.Resampling.BILINEAR), 2)
    source.compare("rotate, 30 degrees", service.picture(source.name, ROTATE, angle="30"), expected, 45)


def check_qr_code(service: Service, source: Source) -> None:
    content = "https://example.com/?a=1"
    found = service.picture(source.name, QR_CODE, content=content)
    for name, decode in qr_decoders.items():
        assert decode(flatten(found, "white")) == [content], f"{name} cannot read the code on {source.name}"
    # Above the code, in the lower right corner, the picture is unchanged.
    expected = found.convert("RGBA")
    expected.paste(source.pixels.crop((0, 0, found.width, found.height // 2)))
    source.compare("QR code, the rest", found, expected, EXACT)


def check_corners(service: Service, source: Source) -> None:
    width, height = source.pixels.size
    for radius, parameters in ((0.25 * min(width, height), {"radius": 0.25}), (20, {"radius": 20, "fixed": 1})):
        mask = Image.new("L", (width * 4, height * 4))
        ImageDraw.Draw(mask).rounded_rectangle((0, 0, width * 4 - 1, height * 4 - 1), round(radius * 4), 255)
        expected = source.pixels.copy()
        expected.putalpha(ImageChops.multiply(expected.getchannel("A"), mask.reduce(4)))
        source.compare("round corners", service.picture(source.name, CORNERS, **parameters), expected, 45)


def check_thumbnail(service: Service, source: Source) -> None:
    found = service.picture(source.name, THUMBNAIL, width=200, height=160)
    scale = min(200 / source.pixels.width, 160 / source.pixels.height, 1)
    assert all(abs(new - old * scale) < 1 for new, old in zip(found.size, source.pixels.size)), found.size
    source.compare("thumbnail", found, source.pixels.resize(found.size, Image.Resampling.LANCZOS), 45)


def check_text(service: Service, source: Source) -> None:
    content, em = "Hi 你好", source.pixels.width * 0.1
    font = ImageFont.truetype(FONT, em)
    ascent = ImageFont.truetype(FONT, 2048).getmetrics()[0] / 2048
    layer = Image.new("RGBA", source.pixels.size)
    for offset, color in ((0.29, "black"), (0.25, "white")):
        glyphs = Image.new("L", layer.size)
        ImageDraw.Draw(glyphs).text((offset * em, round((offset + ascent) * em)), content, 255, font, "ls")
        ink = Image.new("RGBA", layer.size, color)
        ink.putalpha(glyphs)
        layer.alpha_composite(ink)
    found = service.picture(source.name, TEXT, content=content, fixed=1, position=[10, 20])
    expected = with_layer(source.pixels, layer, (10, 20), 0.5)
    source.compare("text watermark", found, expected, 35)
    assert psnr(found, expected, "white") > psnr(found, source.pixels, "white"), f"no text on {source.name}"


def check_patch(service: Service, source: Source, patch: Source) -> None:
    layer = convert_profile(patch.pixels, patch.profile, source.profile)
    corner = (source.pixels.width - layer.width, source.pixels.height - layer.height)
    found = service.picture(source.name, PATCH, patch=patch.name, clear_ratio=0.8)
    source.compare("image watermark", found, with_layer(source.pixels, layer, corner, 0.8), 50)


def check_slices(service: Service, source: Source) -> None:
    width, height = source.pixels.size
    columns = [(width * n // 3, 0, width * (n + 1) // 3, height) for n in range(3)]
    rows = [(0, height * n // 3, width, height * (n + 1) // 3) for n in range(3)]
    for direction, boxes in enumerate((rows, columns)):
        for found, box in zip(service.pictures(source.name, SLICES, num=3, direction=direction), boxes, strict=True):
            source.compare("slices", found, source.pixels.crop(box), EXACT)


def check_conversion(service: Service, source: Source) -> None:
    for postfix, kind in {"jpg": "JPEG", "png": "PNG", "webp": "WEBP", "gif": "GIF", "bmp": "BMP"}.items():
        found = service.picture(source.name, CONVERT, postfix=postfix, lossless=1 if kind == "WEBP" else None)
        assert found.format == kind, (postfix, found.format)
        source.compare("convert", found, source.pixels, EXACT)


def check_operations(service: Service, files: dict[str, bytes]) -> None:
    logo = samples.with_alpha(Image.new("RGB", (90, 60), (200, 60, 40)))
    patch = Source.upload(service, "logo.png", samples.save(logo, "PNG", icc_profile=samples.display_p3()))
    checks = (check_rotation, check_qr_code, check_corners, check_thumbnail, check_text, check_slices, check_conversion)

    def check_file(name: str) -> None:
        source = Source.upload(service, name, files[name])
        # Comparing a large picture in every way would take minutes, and a tiny one has no space for the watermarks.
        if not 200 <= min(source.pixels.size) <= 2_000:
            check_thumbnail(service, source)
            return
        for check in checks:
            check(service, source)
        check_patch(service, source, patch)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(check_file, files))


def check_unusual_pictures(service: Service) -> None:
    def check(name: str, file: bytes, reference: bytes) -> None:
        expected = ImageOps.exif_transpose(Image.open(io.BytesIO(reference)))
        found = service.picture(service.upload(name, file), CONVERT, postfix="png")
        assert found.size == expected.size, (name, found.size)
        assert found.info.get("icc_profile") == expected.info.get("icc_profile"), f"{name} lost its profile"
        assert (value := psnr(found, expected, "black")) >= 38, f"{name}: {value:.1f} dB"

    for name, file in samples.unusual_pictures().items():
        check(name, file, file)
    for is_progressive in (False, True):
        file = samples.save(samples.photo(), "JPEG", progressive=is_progressive)
        check("no-end-marker.jpg", file[:-2], file)
    heic = (samples.PATTERNS / "tiles.heic").read_bytes()
    check("tiles.heic", heic, (samples.JPEG_PATTERNS / "baseline.jpg").read_bytes())
    assert service.picture(service.upload("tiles.heic", heic), THUMBNAIL, width=30).format == "JPEG"


def check_lossy_webp(service: Service) -> None:
    def count_bytes(name: str, op: int, **parameters: object) -> int:
        [link] = service.process(name, op, **parameters).json()["links"]
        return len(service.send("GET", link).body)

    jpeg = samples.PHOTO.read_bytes()
    assert count_bytes(service.upload("photo.jpg", jpeg), CONVERT, postfix="webp") < len(jpeg)
    webp = samples.save(samples.with_alpha(samples.photo((641, 427))), "WEBP", icc_profile=samples.display_p3())
    source = Source.upload(service, "photo.webp", webp)
    assert count_bytes(source.name, THUMBNAIL, width=320) < len(webp)
    found = service.picture(source.name, ROTATE, angle=180)
    assert found.info["icc_profile"] == source.profile
    assert (value := psnr(found, source.pixels.rotate(180), "black")) >= 35, f"lossy WebP: {value:.1f} dB"


def check_positions(service: Service) -> None:
    gray = Image.new("RGB", (900, 600), "gray")
    name = service.upload("gray.png", samples.save(gray, "PNG"))
    patch = service.upload("red.png", samples.save(Image.new("RGB", (40, 40), "red"), "PNG"))
    ninths = {1: (0, 0), 2: (2, 0), 3: (1, 1), 4: (0, 2), 5: (2, 2)}
    for op in (QR_CODE, TEXT, PATCH):
        for position, ninth in ninths.items():
            found = service.picture(name, op, content="你好", patch=patch, position=position)
            box = ImageChops.difference(found, gray).getbbox()
            assert box and ((box[0] + box[2]) // 600, (box[1] + box[3]) // 400) == ninth, (op, position, box)
    # Counter-clockwise: the end of a line rises.
    found = service.picture(name, TEXT, content="------------", position=3, rotate_angle=45)
    changed = ImageChops.difference(found, gray)
    assert changed.crop((480, 0, 900, 270)).getbbox() and not changed.crop((480, 330, 900, 600)).getbbox()


def check_unusual_sizes(service: Service) -> None:
    phone = samples.save(Image.new("RGB", (5712, 4284), "teal"), "JPEG", exif=samples.exif(6))
    assert service.picture(service.upload("24-megapixels.jpg", phone), ROTATE, angle=90).size == (5712, 4284)
    for size in ((1, 1), (20_000, 1)):
        name = service.upload("thin.png", samples.save(Image.new("RGB", size), "PNG"))
        assert service.picture(name, THUMBNAIL, width=100, height=100).size == (min(size[0], 100), 1)
        assert service.picture(name, ROTATE, angle=45).size == service.picture(name, CORNERS, radius=1).size == size
        for op in (QR_CODE, TEXT, SLICES):
            service.process(name, op, content="a", num=2).expect_error("too_small")
    names = service.process(name, SLICES, num=100, direction=1).json()["data"]
    assert [stored[-7:] for stored in names] == [f"{number:03}.png" for number in range(1, 101)], names


def noise(side: int) -> bytes:
    """A picture that no earlier run has uploaded."""
    return samples.save(Image.frombytes("RGB", (side, side), os.urandom(side * side * 3)), "BMP")


def check_made_once(service: Service) -> None:
    """Requests that differ in spelling are not coalesced by the route, so they reach the service's lock."""
    name = service.upload("new.bmp", noise(800))
    with ThreadPoolExecutor(20) as pool:
        replies = list(pool.map(lambda turns: service.process(name, ROTATE, angle=10 + 360 * turns), range(20)))
    assert all(reply.json() == replies[0].json() for reply in replies), "the links differ"
    makers = sum("server-timing" in reply.headers for reply in replies)
    assert makers == 1, f"the picture was made {makers} times"
    assert service.picture(replies[0].json()["data"][0], THUMBNAIL, width=80).size == (80, 80), "results are sources"


def check_bad_input(service: Service) -> None:
    good = service.upload("<猫> ../cat.jpg", samples.PHOTO.read_bytes())
    for name, (file, code) in samples.bad_files().items():
        stored = service.upload(name, file)
        service.process(stored, ROTATE, angle=90).expect_error(code)
        service.process(good, PATCH, patch=stored).expect_error(code)
    bomb = service.upload("bomb.png", samples.raw_png((50_000, 50_000), 8, b""))
    service.process(bomb, THUMBNAIL, width=1).expect_error("too_large", "50000 x 50000")
    service.process(good, TEXT, content="ok 😀 שלום").expect_error("missing_characters", "U+1F600")
    service.process(good, ROTATE, angle="left").expect_error("bad_request", "angle")
    service.process(good, QR_CODE, content="a", fixed=1, position=[9_000, 0]).expect_error("bad_request", "position")
    service.process(good, 8).expect_error("bad_request", "op")
    service.send("POST", "/image-service/process", b"{").expect_error("bad_request", "JSON")
    target = service.sign("never-sent.jpg")
    for name in (target["file_name"], "../keys/pictures"):
        service.process(name, ROTATE, angle=90).expect_error("not_found")
    service.send("PUT", target["url"].replace("max=", "max=9"), b"a").expect_error("forbidden", "altered")
    [link] = service.process(good, THUMBNAIL, width=50, height=50).json()["links"]
    for altered in (link.replace("-001.", "-002."), link.replace("until=", "until=1"), link[:-4]):
        service.send("GET", altered).expect_error("forbidden", "altered")
    assert service.download(link).size == (50, 33), "the service still works"


def check_page(service: Service) -> None:
    page = service.send("GET", "/image-service").body.decode()
    urls = re.findall(r'(?:src|href)="([^"]*)"', page)
    assert urls, page
    for url in urls:
        assert service.send("GET", f"/image-service/{url}").status == 200, url


def check_full_quota(service: Service) -> None:
    file = noise(500)
    name = service.upload("noise.bmp", file)
    [link] = service.process(name, ROTATE, angle=0).json()["links"]
    replies = (service.process(name, CORNERS, radius=radius, fixed=1) for radius in range(200))
    next(reply for reply in replies if reply.status != 200).expect_error("quota_exceeded", "full")
    service.send("PUT", service.sign("more.bmp")["url"], file).expect_error("too_large")
    assert service.process(name, ROTATE, angle=360).json()["links"] == [link], "stored results are still found"
    service.download(link)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gateway", help="such as http://127.0.0.1:8080")
    parser.add_argument("photos", nargs="?", type=Path, help="a directory with further pictures")
    parser.add_argument("--fill-quota", action="store_true", help="finally, fill a namespace of up to 128 MiB")
    arguments = parser.parse_args()
    service = Service(arguments.gateway.rstrip("/"))
    files = samples.pictures()
    if arguments.photos:
        photos = (path for path in arguments.photos.iterdir() if path.suffix in (".jpg", ".png"))
        files |= {path.name: path.read_bytes() for path in photos}

    check_operations(service, files)
    check_unusual_pictures(service)
    check_lossy_webp(service)
    for check in (check_positions, check_unusual_sizes, check_made_once, check_bad_input, check_page):
        check(service)
    if arguments.fill_quota:
        check_full_quota(service)
    for (label, kind), values in sorted(measured.items()):
        value = min(values)
        print(f"{label:20} {kind:10} {'exact' if value == EXACT else f'{value:.1f} dB'}")
    print(f"all tests passed: {len(files)} pictures; QR codes read by {' and '.join(qr_decoders)}")


if __name__ == "__main__":
    main()
