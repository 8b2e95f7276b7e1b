"""Measures the processor time of all nodes for new pictures, in turns with a warm libvips on one thread."""

import argparse
import base64
import io
import shutil
import statistics
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pyvips
from PIL import Image, ImageOps

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "bursts"), str(HERE.parents[1] / "pictures")]
from cluster import Node, cluster  # noqa: E402
from component_api import psnr, read  # noqa: E402

WALLPAPERS = Path("/usr/share/backgrounds")
FONT = Path("/usr/share/fonts/truetype/dejavu/DejaVuSans-Bold.ttf")
NOTO_FONTS = ["opentype/noto/NotoSansCJK-Regular.ttc", "truetype/noto/NotoColorEmoji.ttf"]
WIDTHS = (320, 480, 640, 960, 1200)
QUALITY = 80
# Results are written to disk after their response.
SETTLE_SECONDS = 0.2


@dataclass
class Row:
    bar: float
    seconds: list[float] = field(default_factory=list)
    libvips_seconds: list[float] = field(default_factory=list)
    # For each file, compared with that of libvips.
    decibels: list[float] = field(default_factory=list)
    sizes: list[float] = field(default_factory=list)


def make_photos() -> list[bytes]:
    """Photos of 12 megapixels, encoded as phones do. One is a mosaic, which has the detail of a phone's photo."""

    def fitted(name: str, size: tuple[int, int]) -> Image.Image:
        return ImageOps.fit(Image.open(next(WALLPAPERS.glob(f"{name}*.jpg"))), size)

    mosaic = Image.new("RGB", (4032, 3024))
    for index, name in enumerate(["picosdeeuropa", "aitzgorri", "life", "sunset"]):
        mosaic.paste(fitted(name, (2016, 1512)), (index % 2 * 2016, index // 2 * 1512))
    files = [io.BytesIO(), io.BytesIO()]
    for picture, file in zip([mosaic, fitted("Dragonfly", mosaic.size)], files, strict=True):
        picture.save(file, "JPEG", quality=92)
    return [file.getvalue() for file in files]


def make_card(photo: bytes, number: int) -> bytes:
    fitted = pyvips.Image.thumbnail_buffer(photo, 1200, height=630, crop="centre").write_to_buffer(".jpg", Q=90)
    return f"""<svg xmlns="http://www.w3.org/2000/svg" width="1200" height="630">
      <image href="data:image/jpeg;base64,{base64.b64encode(fitted).decode()}" width="1200" height="630"/>
      <linearGradient id="a" x2="0" y2="1"><stop stop-opacity="0"/><stop offset="1" stop-opacity=".8"/></linearGradient>
      <rect y="280" width="1200" height="350" fill="url(#a)"/>
      <g font-family="DejaVu Sans" font-weight="bold" font-size="64" fill="white">
        <text x="60" y="480">Midsummer in the meadow,</text><text x="60" y="560">evening number {number}</text>
      </g></svg>""".encode()


def resize_with_libvips(photo: bytes, widths: Sequence[int], kind: str) -> list[bytes]:
    pictures = (pyvips.Image.thumbnail_buffer(photo, width, height=100_000) for width in widths)
    return [picture.write_to_buffer(f".{kind}", Q=QUALITY, keep="none") for picture in pictures]


def render_with_libvips(card: bytes) -> list[bytes]:
    return [pyvips.Image.new_from_buffer(card, "").write_to_buffer(".jpg", Q=QUALITY, keep="none")]


def make_poster_with_libvips(photo: bytes, nickname: str) -> list[bytes]:
    """It has no QR codes, so it gets a square in its place."""
    document = f"""<svg xmlns="http://www.w3.org/2000/svg" width="750" height="1334">
      <rect width="750" height="1334" fill="white"/><rect x="500" y="1084" width="200" height="200"/>
      <text x="50" y="800" font-size="56" font-family="Noto Sans CJK SC">{nickname}</text></svg>"""
    square = pyvips.Image.thumbnail_buffer(photo, 650, height=650, crop="centre")
    poster = pyvips.Image.new_from_buffer(document.encode(), "").flatten().insert(square, 50, 50)
    return [poster.write_to_buffer(".jpg", Q=QUALITY, keep="none")]


@dataclass
class Site:
    nodes: list[Node]

    def fetch(self, path: str, body: bytes | None = None) -> bytes:
        with urllib.request.urlopen(self.nodes[0].url(path), body, timeout=120) as response:
            return bytes(response.read())

    def resize(self, name: str, widths: Sequence[int], kind: str) -> list[bytes]:
        paths = [f"/cdn-cgi/image/width={width},quality={QUALITY},format={kind}/{name}" for width in widths]
        with ThreadPoolExecutor(len(paths)) as pool:
            return list(pool.map(self.fetch, paths))

    def render(self, card: bytes) -> list[bytes]:
        return [self.fetch("/card", card)]

    def draw(self, path: str, texts: Sequence[str], photo: bytes | None = None) -> list[bytes]:
        return [self.fetch(f"{path}?text={urllib.parse.quote(text)}", photo) for text in texts]

    def processor_seconds(self) -> float:
        # The id that clock_getcpuclockid(3) returns.
        return sum(time.clock_gettime(~node.pid() << 3 | 2) for node in self.nodes)

    def measure(self, work: Callable[[], list[bytes]]) -> tuple[float, list[bytes]]:
        """Without what idle nodes take in the same time."""
        before, started = self.processor_seconds(), time.monotonic()
        files = work()
        time.sleep(SETTLE_SECONDS)
        after = self.processor_seconds()
        time.sleep(time.monotonic() - started)
        return after - before - (self.processor_seconds() - after), files


def compare(
    row: Row, ours: tuple[float, list[bytes]], work: Callable[[], list[bytes]], exact: Image.Image | None
) -> None:
    started = time.process_time()
    theirs = work()
    row.libvips_seconds.append(time.process_time() - started)
    row.seconds.append(ours[0])
    if exact is None:
        return
    for file, other in zip(ours[1], theirs, strict=True):
        expected = exact.resize(read(file).size, Image.Resampling.LANCZOS)
        row.decibels.append(psnr(read(file), expected) - psnr(read(other), expected))
        row.sizes.append(len(file) / len(other))


def run_round(site: Site, rows: dict[str, Row], photo: bytes, number: int) -> None:
    exact = read(photo)
    for name, bar, copy, widths, kind in [
        ("five widths, JPEG", 2, 0, WIDTHS, "jpeg"),
        ("five widths, WebP", 1.5, 1, WIDTHS, "webp"),
        ("a further width, 400", 2, 0, [400], "jpeg"),
        ("a further width, 1,100", 2, 0, [1100], "jpeg"),
        ("one width alone, 400", 0.5, 2, [400], "jpeg"),
        ("one width alone, 1,200", 0.5, 3, [1200], "jpeg"),
    ]:
        ours = site.measure(partial(site.resize, f"{number}-{copy}.jpg", widths, kind))
        compare(rows.setdefault(name, Row(bar)), ours, partial(resize_with_libvips, photo, widths, kind), exact)
    card = make_card(photo, number)
    # The reference is libvips' own rendering, so differences in the shapes of letters count against Onrush.
    exact = read(pyvips.Image.new_from_buffer(card, "").write_to_buffer(".png", compression=1))
    ours = site.measure(partial(site.render, card))
    compare(rows.setdefault("a card", Row(1.2)), ours, partial(render_with_libvips, card), exact)

    nickname = f"小明❤️ 的第 {number} 张海报"
    ours = site.measure(partial(site.draw, "/noto", [nickname], photo + nickname.encode()))
    theirs = partial(make_poster_with_libvips, photo, nickname)
    # Only Onrush draws a QR code, so the files are not compared.
    compare(rows.setdefault("a poster", Row(0.77)), ours, theirs, None)


def compare_fonts(site: Site, rounds: int) -> None:
    """One line of text with Noto's 30 MB of fonts, beside the same with a small font."""
    lines = [[f"Visitor {number} of round {turn}" for number in range(30)] for turn in range(rounds)]
    times = [[site.measure(partial(site.draw, path, texts))[0] for path in ("/noto", "/small")] for texts in lines]
    large, small = (statistics.median(column) / 30 * 1000 for column in zip(*times, strict=True))
    print(f"one line of text: {large:.1f} ms with Noto's fonts, {small:.1f} ms with a small one: {large / small:.2f}")


def report(rows: dict[str, Row]) -> None:
    print("| work | Onrush, ms | libvips, ms | times its rate | bar | least PSNR beside it, dB | largest size |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    for name, row in rows.items():
        times = " | ".join(f"{statistics.median(it) * 1000:.0f}" for it in (row.seconds, row.libvips_seconds))
        rate = statistics.median(theirs / ours for ours, theirs in zip(row.seconds, row.libvips_seconds, strict=True))
        files = f"{min(row.decibels):+.2f} | {max(row.sizes) - 1:+.1%}" if row.sizes else "|"
        print(f"| {name} | {times} | {rate:.2f} | {row.bar} | {files} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("onrush", type=Path, help="a release build")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=10)
    arguments = parser.parse_args()
    pyvips.cache_set_max(0)
    photos = make_photos()
    rounds = [photos[number % len(photos)] for number in range(arguments.rounds + 1)]

    with tempfile.TemporaryDirectory() as folder, cluster(arguments.onrush.resolve(), arguments.nodes) as nodes:
        public = shutil.copytree(HERE, Path(folder, "project")) / "public"
        public.mkdir()
        shutil.copy(FONT, public / "font.ttf")
        for font in NOTO_FONTS:
            shutil.copy(Path("/usr/share/fonts", font), public.parent)
        for number, photo in enumerate(rounds):
            for copy in range(4):
                # What follows its end makes it a new source.
                (public / f"{number}-{copy}.jpg").write_bytes(photo + f"{number}-{copy}".encode())
        nodes[0].run("up", "-f", str(public.parent))

        rows: dict[str, Row] = {}
        for number, photo in enumerate(rounds):
            # The first round warms both up.
            run_round(Site(nodes), rows if number else {}, photo, number)
        compare_fonts(Site(nodes), arguments.rounds)
    report(rows)


if __name__ == "__main__":
    main()
