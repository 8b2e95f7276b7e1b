"""Prints the notices of the software that an onrush binary contains. Packages and images include them.

The crates are those that Cargo links into the binary and into its components, and the texts are their own files.
"""

import json
import re
import subprocess
import sys
import textwrap
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

NOTICE_FILE = re.compile(r"((un)?licen[sc]e|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)
# Folders whose code is not compiled.
UNUSED_FOLDERS = {"assets", "benches", "contrib", "examples", "programs", "tests"}
# RocksDB and Zstandard offer the GPL as an alternative, which Onrush does not take. deny.toml allows no crate that has
# no other license.
GPL = re.compile(r"\s*GNU (AFFERO )?GENERAL PUBLIC LICENSE")

INTRODUCTION = """\
Onrush contains the software below. The source of each crate is at https://crates.io/crates/NAME/VERSION.

Some crates bundle libraries in C or C++, whose notices are among theirs: RocksDB is in librocksdb-sys, libwebp in
libwebp-sys, and QuickJS and wasi-libc are in rquickjs-sys. For a crate without a license file, the list names its
authors; the terms of its license are those that other crates quote below.

libwebp is compiled with SIMDe (MIT; copyright 2017-2020 Evan Nemerson and others, https://github.com/simd-everywhere).
Through libjpeg-turbo-rs, this software is based in part on the work of the Independent JPEG Group.

Every binary also contains Rust's standard library (MIT OR Apache-2.0, https://github.com/rust-lang/rust). A static one
contains the GNU C Library (LGPL-2.1-or-later, https://www.gnu.org/software/libc/), and libstdc++ and libgcc
(GPL-3.0-or-later WITH GCC-exception-3.1, https://gcc.gnu.org/).
"""


@dataclass(frozen=True, order=True)
class Crate:
    title: str
    license: str
    authors: str
    folder: Path


def run_cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--quiet", "--locked"], cwd=ROOT, text=True)


def linked_crates(manifest: str, target: str) -> set[Crate]:
    """The crates of registries in a package, without macros and build scripts."""
    selection = ["--manifest-path", manifest]
    tree = run_cargo("tree", *selection, "--target", target, "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(run_cargo("metadata", *selection, "--filter-platform", target, "--format-version", "1"))

    crates = set()
    for package in metadata["packages"]:
        if package["source"] and (package["name"], f"v{package['version']}") in linked:
            title = f"{package['name']} {package['version']}"
            authors = ", ".join(package["authors"]) or f"the authors of {package['repository'] or package['name']}"
            folder = Path(package["manifest_path"]).parent
            crates.add(Crate(title, package["license"] or "see its notice", authors, folder))
    return crates


def read_notices(folder: Path) -> dict[str, str]:
    """The texts of a crate's notices, by their paths."""
    notices = {}
    for file in sorted(folder.rglob("*")):
        path = file.relative_to(folder)
        if NOTICE_FILE.match(file.name) and UNUSED_FOLDERS.isdisjoint(path.parts) and file.is_file():
            text = file.read_text(encoding="utf-8", errors="replace").strip("\n")
            if not GPL.match(text):
                notices[str(path)] = text
    return notices


def render(crates: set[Crate]) -> str:
    lines = [INTRODUCTION]
    # Texts that differ only in white space are printed once.
    texts: dict[str, str] = {}
    sources: dict[str, list[str]] = defaultdict(list)
    for crate in sorted(crates):
        notices = read_notices(crate.folder)
        has_own_notice = any("/" not in path for path in notices)
        lines.append(f"{crate.title}: {crate.license}" + ("" if has_own_notice else f"; by {crate.authors}"))
        for path, text in notices.items():
            words = " ".join(text.split())
            texts.setdefault(words, text)
            sources[words].append(f"{crate.title} ({path})")

    for words, text in texts.items():
        heading = textwrap.fill(", ".join(sources[words]), 120, break_on_hyphens=False)
        lines += ["", "=" * 120, heading, "=" * 120, "", text]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
    found = linked_crates("bin/onrush/Cargo.toml", host)
    for component in ("crates/js/engine", "crates/pictures/component"):
        found |= linked_crates(f"{component}/Cargo.toml", "wasm32-wasip2")
    sys.stdout.buffer.write(render(found).encode())
