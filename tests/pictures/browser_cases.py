"""Cases for `component_test.py` in which Chromium decides. The expected colours were read from Chromium 156."""

import io
import struct
import unittest
import zlib

from component_api import RefusedError, component, psnr, read
from PIL import Image, ImageCms, ImageDraw

RED = (255, 0, 0, 255)


def save(picture, kind, **options):
    file = io.BytesIO()
    picture.save(file, kind, **options)
    return file.getvalue()


def chunk(kind, content):
    return struct.pack(">I", len(content)) + kind + content + struct.pack(">I", zlib.crc32(kind + content))


def document(content, attributes=""):
    return f'<svg xmlns="http://www.w3.org/2000/svg" width="8" height="8" {attributes}>{content}</svg>'.encode()


def square(attributes=""):
    return f'<rect width="8" height="8" {attributes}/>'


class PixelCase(unittest.TestCase):
    def assert_pixel(self, file, expected, **output):
        picture = component.picture(file, **{"format": "png"} | output)
        if icc := picture.info.get("icc_profile"):
            picture = ImageCms.profileToProfile(picture, io.BytesIO(icc), ImageCms.createProfile("sRGB"))
        found = picture.convert("RGBA").getpixel((4, 4))
        self.assertLessEqual(max(abs(a - b) for a, b in zip(found, expected, strict=False)), 2, found)


class Colours(PixelCase):
    def test_each_way_in_which_a_png_states_its_colours_counts(self):
        file = save(Image.new("RGB", (8, 8), (60, 70, 95)), "PNG")
        linear = chunk(b"gAMA", struct.pack(">I", 100_000))
        p3 = chunk(b"cHRM", struct.pack(">8I", 31270, 32900, 68000, 32000, 26500, 69000, 15000, 6000))
        for chunks, expected in [
            (linear, (133, 143, 164)),
            (chunk(b"gAMA", struct.pack(">I", 45_455)), (60, 70, 95)),
            (p3, (60, 70, 95)),
            (p3 + linear, (131, 143, 166)),
            (chunk(b"sRGB", b"\0") + linear, (60, 70, 95)),
            (chunk(b"cICP", bytes([9, 1, 0, 1])) + linear, (37, 61, 89)),
        ]:
            for kind in ("png", "jpeg"):
                with self.subTest(chunks=chunks, kind=kind):
                    self.assert_pixel(file[:33] + chunks + file[33:], expected, format=kind, quality=100)

    def test_inks_without_a_profile_are_ideal(self):
        self.assert_pixel(save(Image.new("CMYK", (8, 8), (255, 0, 0, 0)), "JPEG"), (0, 255, 255))

    def test_a_blurred_shape_keeps_its_colour_on_transparency(self):
        picture = Image.new("RGBA", (40, 40))
        picture.paste("white", (10, 10, 30, 30))
        red, _, _, alpha = component.picture(save(picture, "PNG"), {"blur": 8}).getpixel((10, 20))
        self.assertTrue(red >= 253 and 80 < alpha < 180, (red, alpha))


class Styles(PixelCase):
    def test_current_css_is_drawn(self):
        for content, expected in [
            (square('fill="rgb(255 0 0 / 50%)"'), (255, 0, 0, 128)),
            (square('fill="oklch(62.8% 0.2577 29.23)"'), RED),
            (square('style="fill: blue; fill: color(display-p3 1 0 0)"'), RED),
            (square('style="fill: light-dark(hsl(0deg 100% 50%), blue)"'), RED),
            (square('fill="var(--none, var(--neither, red))"'), RED),
            ('<g fill="red">' + square('fill="undefined"') + "</g>", RED),
            ("<style>:root { --a: var(--b); --b: 255 0 0; fill: rgb(var(--a)) }</style>" + square(), RED),
            ('<defs>' + square('id="a" fill="var(--c)"') + '</defs><use href="#a" style="--c: red"/>', RED),
            ("<style>@media (prefers-color-scheme: dark) { rect { fill: blue } }</style>" + square('fill="red"'), RED),
            ("<style>@media screen { rect { fill: red } } :nth-child(2) { animation: a 1s }</style>" + square(), RED),
            ('<rect fill="red" x="8" width="8" height="8" style="transform: translateX(-8px) rotate(0deg)"/>', RED),
            ('<circle fill="red" style="r: 20px"/>', RED),
        ]:
            with self.subTest(content):
                self.assert_pixel(document(content), expected)

    def test_other_css_is_refused_by_name(self):
        for name, content in [
            ("color-mix", square('fill="color-mix(in srgb, red, blue)"')),
            ("foreignObject", "<switch><foreignObject>A long label</foreignObject><text>A l...</text></switch>"),
            ("calc", square('style="stroke-width: calc(1px + 2px)"')),
            ("circle", square('style="clip-path: circle(40%)"')),
            ("50%", square('style="transform: translate(50%)"')),
            ("rotate", square('style="rotate: 45deg"')),
            ("min-width", "<style>@media (min-width: 9px) { rect { fill: red } }</style>"),
            ("nth-child", "<style>rect:nth-child(2) { fill: red }</style>"),
        ]:
            with self.subTest(name), self.assertRaisesRegex(RefusedError, f"415 unsupported_format.*{name}"):
                component.file(document(content))

    def test_variables_that_multiply_are_refused(self):
        doubling = ";".join(f"--v{level + 1:02}:{f'var(--v{level:02})' * 4}" for level in range(30))
        with self.assertRaisesRegex(RefusedError, "413 too_large"):
            component.file(document(square(f'style="--v00:a;{doubling}"')))


def recording(size, count):
    frames = [Image.new("P", size, 0) for _ in range(count)]
    for index, frame in enumerate(frames):
        frame.putpalette([250, 250, 250, 20, 20, 20, 200, 0, 0])
        draw = ImageDraw.Draw(frame)
        for line in range(0, size[1], 12):
            draw.text((4, line), "The quick brown fox jumps over the lazy dog " * 4, fill=1)
        draw.rectangle((3 * index, 20, 3 * index + 9, 29), fill=2)
    return save(frames[0], "GIF", save_all=True, append_images=frames[1:], duration=100, loop=0)


class Originals(unittest.TestCase):
    def test_an_animation_stores_only_what_changes(self):
        file = recording((320, 180), 30)
        for kind in ("gif", "webp"):
            with self.subTest(kind):
                converted = component.file(file, {"width": 300}, format=kind)
                still = component.file(file, {"width": 300}, format=kind, anim=False)
                self.assertLess(len(converted), 3 * len(still))
                found, source = read(converted), read(file)
                found.seek(29)
                source.seek(29)
                self.assertGreater(psnr(found, source.convert("RGB").resize(found.size, Image.LANCZOS)), 28)

    def test_an_animation_that_is_too_long_is_served_if_only_its_size_is_asked_for(self):
        file = recording((1280, 720), 60)
        found = component.picture(file, {"width": 640}, format="webp", keeps_original=True)
        self.assertEqual((found.format, found.size, found.n_frames), ("GIF", (1280, 720), 60))
        with self.assertRaisesRegex(RefusedError, "413 too_large"):
            component.file(file, {"width": 64, "height": 64, "fit": "cover"}, keeps_original=True)

    def test_avif_is_served_only_whole_and_without_metadata(self):
        picture = Image.new("RGB", (60, 40), "red")
        file, tags = save(picture, "AVIF"), Image.Exif()
        tags[0x10F] = "a camera"
        self.assertEqual(component.file(file, {"width": 30}, keeps_original=True), file)
        for source, transform, output in [
            (file, {"width": 30}, {}),
            (file, {"rotate": 90}, {"keeps_original": True}),
            (file + b"trailing data", {}, {"keeps_original": True}),
            (save(picture, "AVIF", exif=tags), {}, {"keeps_original": True}),
            (save(picture, "AVIF", xmp=b"<a/>"), {}, {"keeps_original": True}),
        ]:
            with self.assertRaisesRegex(RefusedError, "415 unsupported_format.*AVIF"):
                component.file(source, transform, **output)
