"""Makes watermark.ttf: the common characters of WenQuanYi Micro Hei.

    apt-get install fonts-wqy-microhei && pip install fonttools && python3 subset.py
"""

from collections.abc import Iterator
from pathlib import Path

from fontTools import subset

SOURCE = "/usr/share/fonts/truetype/wqy/wqy-microhei.ttc"
# Latin, Vietnamese, Greek, Cyrillic, punctuation, currencies, letterlike symbols and CJK punctuation.
BLOCKS = "20-7E,A0-24F,1EA0-1EF9,370-45F,490-491,2010-203A,20A0-20BF,2100-2122,3000-301F"


def characters(encoding: str, first: int, last: int) -> Iterator[str]:
    """The characters of a range of two-byte codes."""
    for code in range(first, last + 1):
        try:
            yield code.to_bytes(2, "big").decode(encoding)
        except UnicodeDecodeError:
            continue


simplified = "".join(characters("gb2312", 0xA1A1, 0xF7FE))
traditional = "".join(characters("big5", 0xA440, 0xC67E))
subset.main([
    SOURCE,
    "--font-number=0",
    f"--unicodes={BLOCKS}",
    f"--text={simplified}{traditional}",
    "--no-hinting",
    "--layout-features=",
    "--legacy-kern",
    "--drop-tables+=GSUB,GPOS,GDEF,vhea,vmtx",
    "--name-IDs=*",
    f"--output-file={Path(__file__).with_name('watermark.ttf')}",
])
