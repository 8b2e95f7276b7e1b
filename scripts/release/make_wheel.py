"""Makes a wheel that installs a binary as a script. Run by scripts/release.sh.

    make_wheel.py BINARY VERSION DIRECTORY COMPRESSION_LEVEL LICENSE_FILE...
"""

import base64
import hashlib
import os
import platform
import re
import subprocess
import sys
import time
import zipfile
from pathlib import Path

Version = tuple[int, ...]

# pip compares only the version of glibc. So a tag also stands for the libstdc++ and libgcc that all distributions with
# that glibc have (PEP 600). These are the newest symbol versions that auditwheel allows on both x86-64 and Arm.
POLICIES: dict[Version, dict[str, Version]] = {
    (2, 17): {"GLIBCXX": (3, 4, 19), "CXXABI": (1, 3, 7), "GCC": (4, 7, 0)},
    (2, 28): {"GLIBCXX": (3, 4, 24), "CXXABI": (1, 3, 11), "GCC": (7, 0, 0)},
    (2, 31): {"GLIBCXX": (3, 4, 28), "CXXABI": (1, 3, 12), "GCC": (7, 0, 0)},
    (2, 34): {"GLIBCXX": (3, 4, 29), "CXXABI": (1, 3, 13), "GCC": (7, 0, 0)},
    (2, 35): {"GLIBCXX": (3, 4, 30), "CXXABI": (1, 3, 13), "GCC": (11, 0)},
    (2, 39): {"GLIBCXX": (3, 4, 33), "CXXABI": (1, 3, 15), "GCC": (14, 0, 0)},
}
SYSTEM_LIBRARY = re.compile(r"(lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+)|ld-linux[\w-]*)\.so\.\d+")


def needed_symbols(binary: Path) -> dict[str, Version]:
    """The newest symbol version that the binary needs of each library, such as {"GLIBC": (2, 34)}."""
    command = ["readelf", "--wide", "--dynamic", "--version-info", str(binary)]
    text = subprocess.check_output(command, text=True, env={**os.environ, "LC_ALL": "C"})
    for library in re.findall(r"\(NEEDED\).*\[(.+)\]", text):
        if not SYSTEM_LIBRARY.fullmatch(library):
            sys.exit(f"release: the binary needs {library}, which a wheel cannot rely on: link it statically")
    newest: dict[str, Version] = {}
    for name in re.findall(r"Name: (\S+)\s+Flags", text):
        match = re.fullmatch(r"(GLIBC|GLIBCXX|CXXABI|GCC)_([\d.]+)", name.replace("ABI_DT_RELR", "2.36"))
        if not match:
            sys.exit(f"release: the binary needs the unknown symbol version {name}: add it to {__file__}")
        newest[match[1]] = max(newest.get(match[1], ()), tuple(map(int, match[2].split("."))))
    return newest


def platform_tag(needed: dict[str, Version]) -> str:
    """The oldest manylinux tag whose systems have all these symbols."""
    for glibc, limits in POLICIES.items():
        if all(needed.get(library, ()) <= limit for library, limit in limits.items()):
            major, minor = max(glibc, needed.get("GLIBC", ()))[:2]
            return f"manylinux_{major}_{minor}_{platform.machine()}"
    sys.exit(f"release: no known manylinux policy has the symbols {needed}: add one to {__file__}")


def python_version(version: str) -> str:
    """Converts a version of Cargo to one of PEP 440: 1.0.0-rc.1 is 1.0.0rc1."""
    match = re.fullmatch(r"(\d+\.\d+\.\d+)(?:-(alpha|beta|rc)\.?(\d+))?", version)
    if not match:
        sys.exit(f"release: invalid version {version} for a wheel: expected 1.2.3, or 1.2.3-alpha.1, -beta.1 or -rc.1")
    return match[1] + {None: "", "alpha": "a", "beta": "b", "rc": "rc"}[match[2]] + (match[3] or "")


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(content)}\n"


def make_wheel(binary: Path, version: str, directory: Path, level: int, license_files: list[Path]) -> None:
    needed = needed_symbols(binary)
    symbols = ", ".join(f"{library}_{'.'.join(map(str, newest))}" for library, newest in sorted(needed.items()))
    print(f"release: the binary needs {symbols or 'no shared library'}", file=sys.stderr)
    tag = f"py3-none-{platform_tag(needed)}"
    name = f"onrush-{version}"
    script = f"{name}.data/scripts/onrush"
    files = {
        script: binary.read_bytes(),
        **{f"{name}.dist-info/{file.name}": file.read_bytes() for file in license_files},
        f"{name}.dist-info/METADATA": (
            f"Metadata-Version: 2.1\nName: onrush\nVersion: {version}\n"
            "Summary: The node and the command line of Onrush, a function platform\nLicense: Apache-2.0\n"
        ).encode(),
        f"{name}.dist-info/WHEEL": (
            f"Wheel-Version: 1.0\nGenerator: onrush\nRoot-Is-Purelib: false\nTag: {tag}\n"
        ).encode(),
    }
    record = f"{name}.dist-info/RECORD"
    files[record] = ("".join(record_line(*file) for file in files.items()) + f"{record},,\n").encode()

    # Zip has no dates before 1980.
    modified = max(time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))[:6], (1980, 1, 1, 0, 0, 0))
    with zipfile.ZipFile(directory / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path, modified)
            entry.external_attr = (0o100755 if path == script else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED, level)


if __name__ == "__main__":
    licenses = [Path(file) for file in sys.argv[5:]]
    make_wheel(Path(sys.argv[1]), python_version(sys.argv[2]), Path(sys.argv[3]), int(sys.argv[4]), licenses)
