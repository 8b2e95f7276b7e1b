"""Makes the files that the unit tests read, also the JPEG files of the shared code.

Needs cjpeg, avifenc, and the packages pillow and pillow-heif.
"""

import io
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import pillow_heif
from PIL import ExifTags, Image, ImageCms

HERE = Path(__file__).parent
JPEGS = HERE.parents[2] / "crates/pictures/component/files/samples"
WIDTH, HEIGHT = 75, 67
# What a camera stores, so that a viewer that applies the orientation shows the pattern.
STORED = {
    2: Image.Transpose.FLIP_LEFT_RIGHT,
    5: Image.Transpose.TRANSPOSE,
    6: Image.Transpose.ROTATE_90,
    8: Image.Transpose.ROTATE_270,
}


def pattern() -> Image.Image:
    """The same as in src/picture/test_files.rs."""
    colors = ((20 + 3 * x, 230 - 3 * y, 40 + x + y) for y in range(HEIGHT) for x in range(WIDTH))
    return Image.frombytes("RGB", (WIDTH, HEIGHT), bytes(sample for color in colors for sample in color))


def write_jpeg(name: str, *options: str) -> None:
    source = io.BytesIO()
    pattern().save(source, "PPM")
    command = ["cjpeg", "-quality", "95", *([] if "-arithmetic" in options else ["-optimize"]), *options]
    (JPEGS / name).write_bytes(subprocess.check_output(command, input=source.getvalue()))


def write_heif(name: str, picture: Image.Image, **options: Any) -> None:
    picture.save(HERE / name, quality=90 if name.endswith(".avif") else 70, **options)


def write_jpegs() -> None:
    write_jpeg("baseline.jpg")
    write_jpeg("progressive.jpg", "-progressive")
    write_jpeg("restarts.jpg", "-restart", "2B")
    write_jpeg("arithmetic.jpg", "-arithmetic")
    write_jpeg("sampling-fine-chroma.jpg", "-sample", "1x1,2x2,2x2")
    write_jpeg("sampling-3x1.jpg", "-sample", "3x1", "-restart", "1")
    write_jpeg("sampling-1x4.jpg", "-sample", "1x4,1x2,1x1")
    write_jpeg("sampling-mixed.jpg", "-sample", "4x1,1x2,1x1", "-progressive")
    write_jpeg("sampling-2-and-4.jpg", "-sample", "4x1,2x1,1x2", "-progressive")
    with tempfile.NamedTemporaryFile("w") as script:
        print("0; 1; 2;", file=script, flush=True)
        write_jpeg("three-scans.jpg", "-scans", script.name)


def write_heifs() -> None:
    translucent = pattern()
    translucent.putalpha(160)
    for extension in ("heic", "avif"):
        write_heif(f"plain.{extension}", pattern())
        write_heif(f"alpha.{extension}", translucent)
    write_heif("premultiplied.avif", translucent, alpha_premultiplied=True)
    write_heif("limited-range.avif", pattern(), range="limited", subsampling="4:2:2")
    write_heif("full-chroma.heic", pattern(), chroma=444)
    write_heif("tiles.heic", pattern(), tile_size=64)

    for orientation, extension in ((2, "heic"), (6, "heic"), (5, "avif"), (8, "avif")):
        exif = Image.Exif()
        exif[ExifTags.Base.Orientation] = orientation
        stored = pattern().transpose(STORED[orientation])
        write_heif(f"orientation-{orientation}.{extension}", stored, exif=exif.tobytes())

    # As from an iPhone: the container has a profile, but does not name the range and the matrix.
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    write_heif("profile.heic", pattern(), icc_profile=profile)
    write_heif("profile-limited-range.heic", pattern(), icc_profile=profile, matrix_coefficients=1, full_range_flag=0)

    wide = bytes(byte for sample in pattern().tobytes() for byte in (sample, sample))
    pillow_heif.from_bytes("RGB;16", (WIDTH, HEIGHT), wide).save(HERE / "10-bit.heic", quality=70)
    with tempfile.NamedTemporaryFile(suffix=".png") as source:
        pattern().save(source.name)
        command = ["avifenc", "--depth", "10", "--yuv", "444", "--cicp", "1/13/1", "--min", "8", "--max", "8"]
        subprocess.run([*command, source.name, HERE / "10-bit.avif"], check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    pillow_heif.register_heif_opener()
    write_jpegs()
    write_heifs()
