"""Compares the picture component with Pillow, and sends it bad input: `component_test.py URL [TEST...]`."""

import base64
import io
import itertools
import struct
import sys
import unittest
from pathlib import Path
from typing import Any

from browser_cases import Colours, Originals, Styles
from component_api import RefusedError, component, psnr, read
from PIL import ExifTags, Image, ImageCms, ImageOps, ImageStat
from text_cases import Documents, Emoji, Lines, Scripts

sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import image_samples as samples
from image_samples import photo, save

__all__ = ["Colours", "Documents", "Emoji", "Lines", "Originals", "Scripts", "Styles"]

DEJAVU = Path("/usr/share/fonts/truetype/dejavu")
# The first has no Arabic.
SERIF, SANS = ((DEJAVU / name).read_bytes() for name in ("DejaVuSerif.ttf", "DejaVuSans.ttf"))
EMOJI = Path("/usr/share/fonts/truetype/noto/NotoColorEmoji.ttf").read_bytes()
FORMATS = ("jpeg", "png", "webp", "gif")
LANCZOS = Image.Resampling.LANCZOS


def jpeg(size: tuple[int, int] = (320, 213), **options: Any) -> bytes:
    return save(photo(size), "JPEG", quality=95, **options)


def in_srgb(picture: Image.Image) -> Image.Image:
    """As a browser shows it."""
    if not (icc := picture.info.get("icc_profile")):
        return picture
    converted = ImageCms.profileToProfile(picture, io.BytesIO(icc), ImageCms.createProfile("sRGB"), outputMode="RGB")
    assert converted
    return converted


def svg(content: str, size: tuple[int, int] = (400, 100)) -> bytes:
    return f'<svg xmlns="http://www.w3.org/2000/svg" width="{size[0]}" height="{size[1]}">{content}</svg>'.encode()


def embed(file: bytes, attributes: str) -> str:
    return f'<image href="data:image/jpeg;base64,{base64.b64encode(file).decode()}" {attributes}/>'


class Case(unittest.TestCase):
    def assert_like(self, found: Image.Image, expected: Image.Image, least: float = 30) -> None:
        self.assertGreaterEqual(psnr(found, expected), least)

    def assert_refused(self, pattern: str, source: bytes, *transforms: dict[str, Any], **output: Any) -> None:
        with self.assertRaisesRegex(RefusedError, pattern):
            component.file(source, *transforms, **output)


class Files(Case):
    def test_files_are_read_as_pillow_reads_them(self) -> None:
        for name, file in (samples.pictures() | samples.unusual_pictures()).items():
            if name.endswith(".avif"):
                continue
            with self.subTest(name):
                # Browsers read the orientation in fewer places.
                is_turned = not name.startswith(("xmp.", "raw-profile.")) and not name.endswith(".webp")
                expected = ImageOps.exif_transpose(read(file)) if is_turned else read(file)
                self.assert_like(component.picture(file, format="png"), expected, 36)
                info = component.call(file).summary["info"]
                self.assertEqual((info["width"], info["height"]), expected.size)

    def test_photos_are_turned_before_they_are_fitted(self) -> None:
        box = {"width": 100, "height": 40, "fit": "cover", "gravity": {"x": 0, "y": 0}}
        for orientation in range(1, 9):
            file = jpeg((642, 426), exif=samples.exif(orientation))
            expected = ImageOps.fit(ImageOps.exif_transpose(read(file)), (100, 40), LANCZOS, centering=(0, 0))
            for kind in ("jpeg", "webp", "png"):
                with self.subTest(orientation=orientation, kind=kind):
                    self.assert_like(component.picture(file, box, format=kind, quality=95), expected)

    def test_wide_gamuts_keep_their_colours(self) -> None:
        small = samples.display_p3()
        large = struct.pack(">I", len(small) + 60_000) + small[4:] + bytes(60_000)
        for profile in (small, large):
            file = save(Image.new("RGB", (64, 64), (200, 60, 40)), "JPEG", quality=95, icc_profile=profile)
            for kind in FORMATS:
                with self.subTest(kind=kind, profile=len(profile)):
                    result = component.file(file, format=kind)
                    self.assert_like(in_srgb(read(result)), in_srgb(read(file)), 38)
                    self.assertLess(len(result), 4_000)

    def test_transparency_is_kept_or_white(self) -> None:
        file = save(Image.new("RGBA", (32, 32), (0, 0, 0, 0)), "PNG")
        self.assert_like(component.picture(file, format="jpeg"), Image.new("RGB", (32, 32), "white"), 45)
        on_red = component.picture(file, format="jpeg", background="#f00")
        self.assert_like(on_red, Image.new("RGB", (32, 32), "red"), 40)
        lossy = save(read(file), "WEBP")
        for source, kind in [(file, "auto"), (lossy, "auto"), (file, "webp"), (file, "gif")]:
            found = component.picture(source, {"width": 9}, format=kind).convert("RGBA")
            self.assertEqual(found.getchannel("A").getextrema(), (0, 0))

    def test_each_frame_of_an_animation_is_transformed(self) -> None:
        frames = [photo((120, 80)).rotate(angle) for angle in (0, 90, 180)]
        box = {"width": 30, "height": 30, "fit": "cover"}
        for kind, output in itertools.product(("GIF", "WEBP", "PNG"), ("gif", "webp")):
            with self.subTest(kind=kind, output=output):
                loop = 2 if kind == "GIF" else 3
                file = save(frames[0], kind, save_all=True, append_images=frames[1:], duration=[50, 80, 200], loop=loop)
                found, source = component.picture(file, box, format=output, quality=100), read(file)
                # GIF does not count the first play.
                self.assertEqual((found.format, found.info["loop"]), (output.upper(), 2 if output == "gif" else 3))
                for frame, duration in enumerate((50, 80, 200)):
                    found.seek(frame)
                    source.seek(frame)
                    self.assert_like(found, ImageOps.fit(source.convert("RGB"), (30, 30), LANCZOS), 24)
                    self.assertEqual(found.info["duration"], duration)

    def test_a_transparent_frame_does_not_show_the_previous_one(self) -> None:
        frames = [Image.new("RGBA", (16, 16)) for _ in range(2)]
        for index, frame in enumerate(frames):
            frame.paste("red", (8 * index, 0, 8 * index + 8, 16))
        file = save(frames[0], "PNG", save_all=True, append_images=frames[1:])
        for output in ("gif", "webp"):
            found = component.picture(file, {"width": 8}, format=output)
            found.seek(1)
            alpha = found.convert("RGBA").getchannel("A")
            self.assertEqual([alpha.getpixel((x, 4)) for x in (0, 7)], [0, 255])

    def test_an_animation_is_copied_made_still_or_refused(self) -> None:
        for kind in ("GIF", "WEBP", "PNG"):
            with self.subTest(kind):
                file = samples.animation(kind, 3)
                found = component.picture(file, {"width": 400})
                self.assertEqual((found.format, found.size, getattr(found, "n_frames", 1)), (kind, (8, 8), 3))
                for output in [{"anim": False}, {"format": "jpeg"}, {"format": "png"}]:
                    still = component.picture(file, {"width": 4}, **output)
                    self.assertEqual((still.size, getattr(still, "n_frames", 1)), ((4, 4), 1))
                self.assert_refused("422 damaged", file[:-12])
        self.assert_refused("413 too_large.*anim=false", samples.animation("GIF", 4), {"width": 4000, "fit": "contain"})

    def test_no_metadata_leaves(self) -> None:
        tags = samples.exif(6)
        tags.get_ifd(ExifTags.IFD.GPSInfo)[ExifTags.GPS.GPSAreaInformation] = b"SECRET"
        metadata = {"exif": tags.tobytes(), "xmp": b"SECRET", "comment": "SECRET"}
        for kind in ("JPEG", "PNG", "WEBP", "GIF"):
            for frames in [{}] + [{"save_all": True, "append_images": [photo().rotate(9)]}] * (kind != "JPEG"):
                file = save(photo(), kind, **metadata, **frames) + b"SECRET"
                self.assertGreater(file.count(b"SECRET"), 1)
                reply = component.call(file, {}, *({"format": name} for name in FORMATS), master=True)
                self.assertNotIn(b"SECRET", reply.master)
                for result in reply.outputs:
                    self.assertFalse(read(result).getexif())
                    self.assertNotIn(b"SECRET", result)

    def test_the_invalid_scan_header_of_samsung_is_read(self) -> None:
        file = jpeg()
        damaged = file.replace(b"\x03\x11\x00\x3f\x00", b"\x03\x11\x00\x00\x00")
        self.assertNotEqual(damaged, file)
        self.assertEqual(component.file(damaged), component.file(file))

    def test_a_client_without_webp_gets_jpeg_or_png(self) -> None:
        for kind, expected in {"JPEG": "JPEG", "WEBP": "JPEG", "PNG": "PNG", "BMP": "PNG"}.items():
            self.assertEqual(component.picture(save(photo(), kind), format="auto").format, expected)
        self.assertNotEqual(component.picture(samples.animation("WEBP", 3), format="auto").format, "WEBP")

    def test_cards_and_thumbnails_are_small_enough_for_messengers(self) -> None:
        file = samples.PHOTO.read_bytes()
        card = svg(embed(file, 'width="1200" height="630" preserveAspectRatio="xMidYMid slice"'), (1200, 630))
        self.assertLess(len(component.file(card, format="jpeg")), 300_000)
        self.assertLess(len(component.file(file, {"width": 300, "height": 300, "fit": "cover"})), 32_000)


class Options(Case):
    def test_each_fit_has_its_size(self) -> None:
        file = jpeg((300, 200))
        for fit, small, large in [
            ("scale-down", (90, 60), (300, 200)),
            ("contain", (90, 60), (600, 400)),
            ("cover", (90, 90), (600, 600)),
            ("crop", (90, 90), (300, 200)),
            ("pad", (90, 90), (600, 600)),
            ("squeeze", (90, 90), (600, 600)),
        ]:
            sizes = [component.picture(file, {"width": side, "height": side, "fit": fit}).size for side in (90, 600)]
            self.assertEqual(sizes, [small, large], fit)

    def test_padding_surrounds_the_picture(self) -> None:
        file = jpeg((300, 200))
        found = component.picture(file, {"width": 90, "height": 90, "fit": "pad", "background": "navy"}, format="png")
        self.assert_like(found, ImageOps.pad(read(file), (90, 90), LANCZOS, color="navy"), 36)

    def test_trim_flip_and_rotate_lose_nothing(self) -> None:
        trim = {"left": 10, "top": 20, "right": 33, "bottom": 4}
        trimmed = photo().crop((10, 20, 287, 209))
        flips = {None: trimmed, "h": ImageOps.mirror(trimmed), "v": ImageOps.flip(trimmed), "hv": trimmed.rotate(180)}
        cases = [(flip, degrees) for flip in flips for degrees in (0, 90, 180, 270)]
        outputs = ({"transforms": [{"trim": trim, "flip": flip, "rotate": degrees}]} for flip, degrees in cases)
        for (flip, degrees), file in zip(cases, component.call(save(photo(), "PNG"), *outputs).outputs, strict=True):
            self.assert_like(read(file), flips[flip].rotate(-degrees, expand=True), 99)

    def test_transforms_follow_each_other(self) -> None:
        found = component.picture(jpeg(), {"rotate": 90}, {"width": 71}, quality=95)
        self.assert_like(found, photo().rotate(-90, expand=True).resize((71, 107), LANCZOS), 28)

    def test_blur_removes_detail(self) -> None:
        stripes = Image.frombytes("L", (64, 64), bytes([0, 0, 255, 255] * 1024))
        self.assertLess(ImageStat.Stat(component.picture(save(stripes, "JPEG"), {"blur": 10})).stddev[0], 20)

    def test_a_width_of_a_million_gets_the_nearest_result(self) -> None:
        file = jpeg((400, 10))
        self.assertEqual(component.picture(file, {"width": 10**6}).size, (400, 10))
        self.assertEqual(component.picture(file, {"width": 10**6, "fit": "contain"}).size, (8192, 205))
        self.assertEqual(component.picture(file, {"width": 1, "height": 10**6, "fit": "cover"}).size, (1, 8192))
        self.assertEqual(component.picture(file, {"width": 1}).size, (1, 1))

    def test_an_invalid_output_fails_alone(self) -> None:
        transforms = [{"width": 0}, {"fit": "x"}, {"rotate": 45}, {"trim": {"left": 999}}, {"blur": -1}, {"size": 1}]
        invalid = [{"transforms": [it]} for it in transforms] + [{"quality": 0}, {"background": "x"}, {"format": "x"}]
        *refused, made = component.call(jpeg(), *invalid, {}).outputs
        self.assertEqual({str(error)[:18] for error in refused}, {"400 invalid_option"})
        self.assertEqual(read(made).size, (320, 213))


class Masters(Case):
    def test_a_master_gives_what_its_source_gives(self) -> None:
        outputs = [{"transforms": [{"width": width}], "format": "png"} for width in (333, 1200)]
        sources = [jpeg((4001, 3001), exif=samples.exif(6), icc_profile=samples.display_p3()), jpeg((75, 67))]
        for file in [*sources, save(photo((2400, 1400)), "PNG", compress_level=1)]:
            first = component.call(file, *outputs, master=True)
            later = component.call(first.master, *outputs)
            self.assertEqual((first.summary["decoded"], later.summary["decoded"]), (True, False))
            self.assertEqual(later.summary["info"], first.summary["info"])
            for found, expected in zip(later.outputs, first.outputs, strict=True):
                self.assert_like(read(found), read(expected), 45)
                self.assertEqual(read(found).info, read(expected).info)

    def test_more_pixels_need_the_source(self) -> None:
        master = component.call(jpeg((4000, 1000)), {"transforms": [{"width": 9}]}, master=True).master
        self.assert_refused("409 needs_source", master, {"width": 1900})
        self.assert_refused("409 needs_source", master, {"width": 100, "trim": {"left": 3900}})
        self.assert_refused("422 damaged", master[:-1])


class BadInput(Case):
    def test_damaged_and_huge_files_are_refused(self) -> None:
        statuses = {"damaged": 422, "not_a_picture": 415, "too_large": 413}
        for name, (file, code) in samples.bad_files().items():
            if code in statuses and "AVIF" not in name:
                with self.subTest(name):
                    self.assert_refused(f"{statuses[code]} {code}", file, {"width": 10})
        self.assert_refused("413 too_large.*50000 x 50000.*megapixels", samples.jpeg_bomb())

    def test_100_000_frames_are_refused(self) -> None:
        file = save(Image.new("P", (1, 1)), "GIF")
        frame = file[file.index(b",") : -1]
        self.assert_refused("413 too_large.*5000 frames", file[:-1] + frame * 100_000 + b";")

    def test_other_formats_are_named(self) -> None:
        files = {name: save(photo(), name) for name in ("TIFF", "AVIF", "PDF", "ICO")}
        files["HEIC"] = (samples.PATTERNS / "plain.heic").read_bytes()
        for name, file in files.items():
            self.assert_refused(f"415 unsupported_format.*{name}", file)
        self.assert_refused("415 not_a_picture", b"<!DOCTYPE html><svg></svg>")

    def test_the_largest_pictures_fit_into_the_memory(self) -> None:
        for mode, size, kind, options in [
            ("RGB", (12_000, 9_000), "JPEG", {}),
            ("RGB", (8_300, 6_200), "JPEG", {"progressive": True}),
            ("RGBA", (7_000, 4_800), "PNG", {"compress_level": 1}),
        ]:
            found = component.picture(save(Image.new(mode, size), kind, **options), format="jpeg")
            self.assertAlmostEqual(found.width * found.height / 4096**2, 1, places=2)


class Svg(Case):
    def text(self, content: str, *fonts: bytes) -> Image.Image:
        return component.picture(svg(f'<text y="60" font-size="30">{content}</text>'), fonts=fonts, background="#fff")

    def test_no_letter_is_lost_beside_a_ligature_of_another_font(self) -> None:
        def width(text: str) -> int:
            box = ImageOps.invert(self.text(f"\U0010fffd|{text}|", SERIF, EMOJI, SANS).convert("L")).getbbox()
            assert box
            return box[2]

        flag, family = "\U0001f1ec\U0001f1e7", "\U0001f468\u200d\U0001f469\u200d\U0001f467"
        for ligatures in (flag, flag * 2, family, "\U0001f44d\U0001f3fd", "سلام"):
            with self.subTest(ligatures):
                self.assertGreater(width(ligatures), width("") + 30)
                self.assertAlmostEqual(width(f"mm{ligatures}mm"), width(ligatures) + width("mmmm") - width(""), delta=3)

    def test_html_is_refused_unless_it_has_a_fallback(self) -> None:
        self.assert_refused("415 unsupported_format.*foreignObject", svg("<foreignObject/>"))
        component.picture(svg('<switch><foreignObject/><rect width="9" height="9"/></switch>'))

    def test_arabic_letters_are_joined(self) -> None:
        self.assert_like(self.text("سلام", SANS), self.text("\ufeb3\ufefc\ufee1", SANS), 99)

    def test_text_needs_a_font(self) -> None:
        self.assert_refused("422 missing_font", svg("<text>a</text>"))
        self.assert_refused("422 missing_font.*WOFF", svg("<text>a</text>"), fonts=[b"wOF2" + bytes(99)])
        component.picture(svg("<text> <tspan/> </text>"))

    def test_photos_are_upright_sharp_and_in_srgb(self) -> None:
        file = jpeg((1200, 800), exif=samples.exif(6), icc_profile=samples.display_p3())
        expected = ImageOps.exif_transpose(in_srgb(read(file)).transpose(Image.Transpose.ROTATE_270))
        expected = expected.resize((80, 120), LANCZOS)
        image = embed(file, 'x="10" y="20" width="80" height="120"')
        # As the background, above something else, and also beneath something that is invisible.
        above = f'<rect width="5" height="5"/>{image}'
        for content in (image, above, f'{above}<rect width="50" height="50" fill-opacity=".001"/>'):
            self.assert_like(component.picture(svg(content, (100, 150))).crop((10, 20, 90, 140)), expected, 34)

    def test_what_is_drawn_after_a_photo_stays_above_it(self) -> None:
        below = '<rect width="5" height="5"/>' + embed(jpeg((160, 240)), 'x="10" y="20" width="80" height="120"')
        for above in [
            '<rect x="40" y="40" width="20" height="20" fill="red"/>',
            '<path d="M0 50H100" stroke="red" stroke-width="4"/>',
            '<path d="M0 0H100" stroke="red" stroke-width="120"/>',
            '<filter id="f" x="0" y="0" width="99" height="99"><feFlood flood-color="red"/></filter>'
            '<rect width="2" height="2" filter="url(#f)"/>',
        ]:
            found = component.picture(svg(below + above, (100, 150)))
            self.assertEqual(found.convert("RGB").getpixel((50, 50)), (255, 0, 0), above)

    def test_a_drawing_is_sharp_at_any_size(self) -> None:
        file = b"\n<?xml version='1.0'?>" + svg('<rect width="1" height="2" fill="red" opacity=".5"/>', (2, 2))
        found = component.picture(file, {"width": 200, "fit": "contain"})
        self.assertEqual([found.getpixel((x, 50)) for x in (99, 100)], [(255, 0, 0, 128), (0, 0, 0, 0)])

    def test_a_drawing_has_the_requested_size(self) -> None:
        file = svg('<rect width="1" height="2" fill="red"/>', (2, 2))
        for transforms in [
            [{"width": 200}],
            [{"width": 200, "height": 900}],
            [{"width": 200, "height": 200, "fit": "crop"}],
            [{"flip": "v"}, {"height": 200}],
            [{"width": 200}, {"width": 900}],
        ]:
            found = component.picture(file, *transforms)
            self.assertEqual(found.size, (200, 200), transforms)
            self.assertEqual([found.getpixel((x, 50)) for x in (99, 100)], [(255, 0, 0, 255), (0, 0, 0, 0)])

    def test_other_encodings_are_read(self) -> None:
        file = svg('<text y="60">é</text>')
        for encoding, mark in [("utf-16-le", "\ufeff"), ("utf-16-be", "\ufeff"), ("iso-8859-1", "")]:
            other = f'{mark}<?xml version="1.0" encoding="{encoding}"?>{file.decode()}'.encode(encoding)
            self.assertEqual(component.file(other, fonts=[SANS]), component.file(file, fonts=[SANS]))
            self.assertEqual(component.call(other, {"keeps_original": True}).outputs, [file])

    def test_a_document_that_is_only_scaled_is_kept_without_its_metadata(self) -> None:
        def kept(file: bytes, *transforms: dict[str, Any]) -> bytes | RefusedError:
            return component.call(file, {"keeps_original": True, "transforms": transforms}).outputs[0]

        icon = embed(save(Image.new("RGB", (2, 2)), "PNG"), "")
        font = "<style>@font-face { src: url(data:font/woff2;base64,AAAA) }</style>"
        file = svg(f"<text>a</text><foreignObject/>{icon}{font}")
        self.assertEqual(kept(file, {"width": 40, "height": 10, "fit": "cover"}), file)
        notes = '<!--a--><?a b?><metadata>a</metadata><g xmlns:e="e" e:path="a"><e:view/><desc>a</desc></g>'
        self.assertEqual(kept(svg(notes)), svg('<g xmlns:e="e" ></g>'))

        self.assertEqual(read(kept(svg(""), {"width": 9, "height": 9, "fit": "cover"})).size, (9, 9))
        with_exif = [embed(save(photo(), kind, exif=samples.exif(1)), "") for kind in ("JPEG", "PNG")]
        for content in [*with_exif, "<style>a { cursor: url('data:image/jpeg;base64,AAAA') }</style>"]:
            self.assertEqual(read(kept(svg(content))).format, "PNG")
        self.assertEqual(read(kept(b'<svg width="9" height="9"/>')).format, "PNG")

    def test_an_embedded_document_is_refused_like_any(self) -> None:
        self.assert_refused("415 unsupported_format.*foreignObject", svg(embed(svg("<foreignObject/>"), "")))
        self.assert_refused("422 damaged", svg(embed(svg("<g>"), "")))
        file = svg("")
        for _ in range(5):
            file = svg(embed(file, ""))
        self.assert_refused("413 too_large.*levels", file)

    def test_nothing_is_loaded_from_outside(self) -> None:
        for content in [
            '<image href="photo.jpg"/>',
            '<image xmlns:x="http://www.w3.org/1999/xlink" x:href="file:///photo.jpg"/>',
            '<use href="https://example.invalid/a.svg#b"/>',
            '<rect style="fill: url(//example.invalid/a.svg#b)"/>',
            '<style>@import "https://example.invalid/a.css";</style>',
        ]:
            self.assert_refused("422 external_reference", svg(content))
        self.assert_refused("422 damaged", b'<!DOCTYPE svg [<!ENTITY e SYSTEM "a.txt">]>' + svg("<desc>&e;</desc>"))
        self.text('url(a.jpg) <a href="https://example.invalid">link</a>', SANS)

    def test_bad_documents_are_refused(self) -> None:
        doubling = "".join(f'<g id="g{n + 1}"><use href="#g{n}"/><use href="#g{n}"/></g>' for n in range(23))
        for pattern, file in [
            ("422 damaged", svg("<g>")),
            ("422 damaged", svg(embed(jpeg()[:-2_000], 'width="9" height="9"'))),
            ("413 too_large", svg(embed(samples.jpeg_bomb(), 'width="9" height="9"'))),
            ("413 too_large", svg("<g/>" * 200_000)),
            ("413 too_large", svg("<g>" * 20_000 + "</g>" * 20_000)),
            ("413 too_large", svg(f'<rect id="g0" width="1" height="1"/>{doubling}')),
        ]:
            with self.subTest(file[60:100]):
                self.assert_refused(pattern, file)
        self.assertEqual(component.picture(svg("", (10**6, 10**3))).size, (8192, 8))


if __name__ == "__main__":
    component.url = sys.argv.pop(1)
    unittest.main()
