"""How the picture component sets text. `component_test.py` runs these tests."""

import base64
import unittest
from pathlib import Path

from component_api import RefusedError, component, psnr
from PIL import Image, ImageChops, ImageOps
from small_fonts import bar_font, colr_font, composite, gradient_glyph, read_bars, solid_glyph

FONTS = Path("/usr/share/fonts")
SERIF, SANS, BOLD, MONO = (
    (FONTS / f"truetype/dejavu/DejaVu{name}.ttf").read_bytes() for name in ("Serif", "Sans", "Sans-Bold", "SansMono")
)
EMOJI = (FONTS / "truetype/noto/NotoColorEmoji.ttf").read_bytes()
CJK = (FONTS / "opentype/noto/NotoSansCJK-Regular.ttc").read_bytes()

ALEF, BET, KA, SIGN_I = "\u05d0", "\u05d1", "\u0915", "\u093f"
BARS = bar_font({" ": 0, "A": 20, "B": 40, "\u2026": 10, ALEF: 90, BET: 50, KA: 80, SIGN_I: 60})
BARS_A = bar_font({"A": 20})
RED, BLUE, WHITE = (255, 0, 0), (0, 0, 255), (255, 255, 255)


def noto(script: str) -> bytes:
    return (FONTS / f"truetype/noto/NotoSans{script}-Regular.ttf").read_bytes()


def document(content: str) -> bytes:
    return f'<svg xmlns="http://www.w3.org/2000/svg" width="400" height="200" font-size="40">{content}</svg>'.encode()


def draw(content: str, *fonts: bytes) -> Image.Image:
    return component.picture(document(content), fonts=fonts or [BARS], background="#fff").convert("RGB")


def line(text: str, *fonts: bytes, attributes: str = "") -> Image.Image:
    return draw(f'<text y="50" {attributes}>{text}</text>', *fonts)


def ink(picture: Image.Image) -> tuple[int, int, int, int]:
    box = ImageOps.invert(picture).getbbox()
    assert box
    return box


def has_color(picture: Image.Image) -> bool:
    red, _, blue = picture.split()
    return any(ImageChops.difference(red, blue).histogram()[10:])


class Case(unittest.TestCase):
    def assert_same(self, found: Image.Image, expected: Image.Image) -> None:
        ink(expected)
        self.assertGreaterEqual(psnr(found, expected), 50)


class Scripts(Case):
    def test_a_word_keeps_its_form_after_one_in_another_script(self) -> None:
        for script, word in {
            "Devanagari": "किसकी क्षत्रिय",
            "Bengali": "কিছু",
            "Tamil": "கொண்டு",
            "Thai": "น้ำที่นี่",
            "Khmer": "ខ្មែរ",
            "Myanmar": "မြန်မာ",
            "Arabic": "سلام",
        }.items():
            with self.subTest(script):
                apart = draw(f'<text y="50">A</text><text x="40" y="50">{word}</text>', BARS_A, noto(script))
                self.assert_same(line(f"A{word}", BARS_A, noto(script)), apart)

    def test_a_vowel_sign_precedes_its_consonant_in_any_company(self) -> None:
        self.assertEqual(read_bars(line(f"A {KA}{SIGN_I} {ALEF}{BET}"), 40), [20, 60, 80, 50, 90])

    def test_text_from_the_right_begins_at_its_position(self) -> None:
        for attributes, left in [('x="400"', 208), ('x="200" text-anchor="middle"', 108), ('text-anchor="end"', 8)]:
            found = line(f"{ALEF} A {BET}", attributes=f'direction="rtl" {attributes}')
            self.assertEqual((read_bars(found, 40), ink(found)[0]), ([50, 20, 90], left))
        reversed_span = 'A<tspan direction="rtl" unicode-bidi="bidi-override">AB</tspan>'
        self.assertEqual(read_bars(line(reversed_span), 40), [20, 40, 20])

    def test_the_language_chooses_forms_and_fonts(self) -> None:
        for language, region in [("zh-CN", "SC"), ("zh-TW", "TC"), ("ja", "JP")]:
            expected = line("关门直骨", CJK, attributes=f'font-family="Noto Sans CJK {region}"')
            self.assert_same(draw(f'<g xml:lang="{language}"><text y="50">关门直骨</text></g>', CJK), expected)
        fonts = bar_font({"直": 30}, "Bars JP"), bar_font({"直": 70}, "Bars SC")
        self.assertEqual(read_bars(line('直<tspan lang="zh">直</tspan>', *fonts), 40), [30, 70])

    def test_a_fallback_has_the_weight_and_changes_no_other_letter(self) -> None:
        light, heavy = bar_font({"A": 90, "直": 30}, "Other"), bar_font({"A": 90, "直": 70}, "Other", 700)
        self.assertEqual(
            read_bars(line('A直<tspan font-weight="bold">直</tspan>', BARS, light, heavy), 40), [20, 30, 70]
        )
        subsets = bar_font({"A": 20}), bar_font({"B": 50})
        self.assertEqual(read_bars(line("AB", *subsets), 40), [20, 50])

    def test_families_weights_and_slants_are_found_or_imitated(self) -> None:
        fonts = SANS, BOLD, MONO, SERIF
        for attributes, font in [
            ('font-family="monospace"', MONO),
            ("font-family=\"None, 'dejavu serif'\"", SERIF),
            ('style="font: 600 40px/1.5 sans-serif"', BOLD),
        ]:
            self.assert_same(line("Hello", *fonts, attributes=attributes), line("Hello", font))
        self.assertEqual(ink(line(ALEF)), (8, 14, 32, 50))
        self.assertEqual(ink(line(ALEF, attributes='font-weight="bold"')), (7, 13, 33, 51))
        self.assertEqual(ink(line(ALEF, attributes='font-style="italic"')), (8, 14, 41, 50))


class Emoji(Case):
    def test_each_kind_of_emoji_is_one_coloured_glyph(self) -> None:
        selected = [f"{it}\ufe0f" for it in "❤☺✌⭐❄☀♥‼㊗"]
        joined = ["🤷\u200d♀\ufe0f", "🏳\ufe0f\u200d🌈", "❤\ufe0f\u200d🔥", "👩\u200d🚀"]
        scotland = "🏴" + "".join(chr(0xE0000 + ord(it)) for it in "gbsct\x7f")
        for emoji in [*selected, *joined, "1\ufe0f\u20e3", "😀", "👍🏽", "🇨🇳", scotland]:
            with self.subTest(emoji):
                # The second font has some of them in black.
                found = line(f"A{emoji}A", BARS, SANS, EMOJI)
                self.assertTrue(has_color(found))
                self.assertEqual(ink(found)[2], 122)

    def test_text_stays_text(self) -> None:
        text = "1 # © ♥ 😀\ufe0e"
        self.assert_same(line(text, EMOJI, SANS), line(text, SANS))

    def test_layers_have_their_colours(self) -> None:
        tall, short = solid_glyph(1, 0), solid_glyph(2, 1)
        # The modes "source over", "source in" and "destination out".
        for mode, expected in [(3, [RED, BLUE]), (5, [WHITE, BLUE]), (8, [RED, WHITE])]:
            found = line(
                "A❤\ufe0f", BARS, SANS, colr_font("❤", composite(short, mode, tall)), attributes='stroke="lime"'
            )
            self.assertEqual([found.getpixel((60, y)) for y in (20, 45)], expected)
        red, _, blue = line("😀", colr_font("😀", gradient_glyph(1))).crop((20, 14, 21, 50)).split()
        self.assertTrue(red.tobytes()[0] < 20 < 235 < red.tobytes()[-1] and blue.tobytes()[0] > 235)
        with self.assertRaisesRegex(RefusedError, "415 unsupported_format.*sweep gradient"):
            line("😀", colr_font("😀", gradient_glyph(1, kind=8)))

    def test_what_no_font_has_is_left_out_or_marked(self) -> None:
        self.assert_same(line("A🤷\u200d♀\ufe0f🇨🇳❤B 😀"), line("AB"))
        # The font's own mark is blank.
        self.assertEqual(len(read_bars(line("A\U00013000B"), 40)), 3)

    def test_no_nickname_fails(self) -> None:
        odd = "\u200d\ufe0f\u202e\u2067\u2069\ufffc\ufeff\u0301\u20e3\x7f\x85\u2028\xad🏽🇨\U000e007f"
        all_emoji = "".join(map(chr, range(0x1F400, 0x1F540)))
        for name in ["", " ", *odd, odd, "e" + "\u0301" * 3_000, "😀\u200d" * 300, "\u202b" * 300, all_emoji]:
            with self.subTest(ascii(name[:9])):
                fitted = f'<text y="50" style="inline-size: 90px" data-max-lines="2">{name}</text>'
                draw(f'{fitted}<text y="150">{name}</text>', SANS, EMOJI)


class Lines(Case):
    def wrapped(self, text: str, attributes: str = "") -> Image.Image:
        return line(text, attributes=f'style="inline-size: 200px; line-height: 1.5" {attributes}')

    def test_lines_break_at_the_inline_size_and_follow_the_anchor(self) -> None:
        for attributes in ['x="0"', 'x="50%" text-anchor="middle"', 'x="400" direction="rtl"']:
            expected = draw(f'<text y="50" {attributes}>AB A</text><text y="110" {attributes}>BB</text>')
            self.assert_same(self.wrapped("AB A BB", attributes), expected)
        self.assert_same(self.wrapped("AAAAABB"), draw('<text y="50">AAAAA</text><text y="110">BB</text>'))

    def test_thai_breaks_between_words(self) -> None:
        found = line("ภาษาไทย", noto("Thai"), attributes='style="inline-size: 140px; line-height: 60px"')
        self.assert_same(found, draw('<text y="50">ภาษา</text><text y="110">ไทย</text>', noto("Thai")))

    def test_text_shrinks_to_half_and_then_ends_in_an_ellipsis(self) -> None:
        self.assert_same(self.wrapped("BBBBB", 'data-max-lines="1"'), line("BBBBB"))
        self.assert_same(self.wrapped("B" * 8, 'data-max-lines="1"'), line("B" * 8, attributes='font-size="25"'))
        expected = draw(f'<g font-size="20"><text y="50">{"B" * 10}</text><text y="80">{"B" * 9}\u2026</text></g>')
        self.assert_same(self.wrapped("B" * 99, 'data-max-lines="2"'), expected)


class Documents(Case):
    def test_positions_and_styles_mean_what_they_do_in_svg(self) -> None:
        """Each document shows `A` at 0 and `B` at 100."""
        expected = draw('<rect x="8" y="42" width="24" height="8"/><rect x="108" y="34" width="24" height="16"/>')
        nested = base64.b64encode(document('<text x="0 100" y="50">AB</text>')).decode()
        for content in [
            '<text x="0 25%" y="50">AB</text>',
            '<text y="40" dy="0.25em">\n A <tspan dx="20"> <![CDATA[B]]></tspan>\n</text>',
            '<text y="50" xml:space="preserve" word-spacing="-10">A  B</text>',
            '<text y="50" letter-spacing="60" style="text-transform: uppercase">ab</text>',
            '<text y="50" textLength="140">A<tspan display="none">A</tspan>B</text>',
            '<text y="10" dominant-baseline="text-before-edge">A<tspan x="140" text-anchor="end">B</tspan></text>',
            '<text y="60"><tspan baseline-shift="10" x="0 100">AB</tspan></text>',
            '<style>text { letter-spacing: 60px } g, path { fill: red }</style><text y="50">AB</text>',
            '<style>/* { */ @media print { a {} } a, .b { --c: 1; font: 40px/1 "x;}"; /**/ '
            'letter-spacing: 60px !important }</style><text y="50" class="b" style="letter-spacing: 0">AB</text>',
            '<defs><text id="t" y="50">AB</text></defs><use href="#t" letter-spacing="60"/>',
            '<clipPath id="c"><text x="0 100" y="50">AB</text></clipPath><path d="M0 0H400V99H0" clip-path="url(#c)"/>',
            '<path id="p" d="M-9 50H400"/><text dx="0 60"><textPath href="#p" startOffset="9">AB</textPath></text>',
            f'<image width="400" height="200" href="data:image/svg+xml;base64,{nested}"/>',
        ]:
            with self.subTest(content):
                self.assert_same(draw(content), expected)

    def test_paths_and_columns_have_any_script(self) -> None:
        text = f"A{KA}{SIGN_I}{ALEF}{BET}"
        on_path = draw(f'<text><textPath path="M150 0V200">{text}</textPath></text>')
        self.assertEqual(read_bars(on_path.rotate(90, expand=True), 40), [20, 60, 80, 50, 90])
        column = draw('<text x="100" writing-mode="tb">A直</text>', bar_font({"A": 20, "直": 80}))
        self.assertEqual((ink(column.crop((0, 0, 400, 40))), ink(column)[2:]), ((84, 8, 92, 32), (112, 76)))

    def test_paint_spans_the_whole_text(self) -> None:
        gradient = (
            '<linearGradient id="g"><stop stop-color="red"/><stop offset="1" stop-color="blue"/></linearGradient>'
        )
        found = draw(f'{gradient}<text y="50" fill="url(#g)">B<tspan fill="lime">B</tspan><tspan>B</tspan></text>')
        box = draw(f'{gradient}<rect width="120" height="99" fill="url(#g)"/>')
        expected = [box.getpixel((20, 45)), (0, 255, 0), box.getpixel((100, 45))]
        self.assertEqual([found.getpixel((x, 45)) for x in (20, 60, 100)], expected)
        self.assertEqual(
            ink(line("AA", attributes='stroke="red" stroke-width="4" stroke-linecap="round"')), (6, 40, 74, 52)
        )
        self.assertEqual(ink(line("AA", attributes='text-decoration="underline"')), (0, 42, 80, 55))

    def test_what_is_not_drawn_is_refused_by_name(self) -> None:
        for name, attributes in [
            ("text-shadow: 1px 1px red", 'style="text-shadow: 1px 1px red"'),
            ("font-size: calc", 'style="font-size: calc(1em + 2px)"'),
            ("font-size: 5vw", 'font-size="5vw"'),
            ("writing-mode: sideways-lr", 'writing-mode="sideways-lr"'),
            ("text-orientation: upright", 'style="writing-mode: vertical-rl; text-orientation: upright"'),
            ("text-decoration: underline wavy", 'text-decoration="underline wavy"'),
            ("x: 2ch", 'x="2ch"'),
            ("data-max-lines without an inline-size", 'data-max-lines="2"'),
            ("data-max-lines: 0", 'data-max-lines="0" style="inline-size: 9px"'),
            ("textLength for several", 'x="0 50" textLength="99"'),
        ]:
            with self.subTest(name), self.assertRaisesRegex(RefusedError, f"415 unsupported_format.*{name}"):
                line("AB", attributes=attributes)
        face = "<style>@font-face { font-family: 'Own'; src: url(data:font/ttf;base64,AAAA) }</style>"
        with self.assertRaisesRegex(RefusedError, '422 missing_font.*"Own" from @font-face'):
            draw(f'{face}<text font-family="Own, Bars">A</text>')
        draw(f'{face}<g style="text-shadow: 1px 1px red"/><text font-family="Bars, Own">A</text>')

    def test_text_is_bounded(self) -> None:
        doubling = "".join(f'<g id="g{n + 1}"><use href="#g{n}"/><use href="#g{n}"/></g>' for n in range(30))
        for content in [
            f"<text>{'A' * 100_001}</text>",
            f"<text>{'<tspan>A</tspan>' * 10_001}</text>",
            f"<text>{'<tspan>' * 200}A{'</tspan>' * 200}</text>",
            f'<text id="g0">{"A" * 999}</text>{doubling}',
        ]:
            with self.subTest(content[:30]), self.assertRaisesRegex(RefusedError, "413 too_large"):
                draw(content)
        draw('<g id="a"><text>A</text><use href="#b"/></g><g id="b"><use href="#a"/></g>')
