"""Reads, checks and rewrites the list of expected failures, whose first lines describe its format."""

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

RULE = re.compile(r"(skip|fail) (\S+)(?: (.+))?")
NO_REASON = "# No reason yet: fix these, or move them below their reason."


@dataclass(frozen=True)
class Result:
    file: str
    name: str
    error: str | None

    def exact_rule(self) -> str:
        return f"fail {self.file} ^" + re.sub(r"[\\.^$*+?()[\]{}|]", r"\\\g<0>", self.name) + "$"


@dataclass(frozen=True)
class Rule:
    kind: str
    files: str
    names: re.Pattern[str]

    def covers(self, file: str) -> bool:
        return any(fnmatchcase(file, pattern) for pattern in expand_braces(self.files))


def expand_braces(pattern: str) -> list[str]:
    if not (match := re.fullmatch(r"(.*?)\{(.*?)\}(.*)", pattern)):
        return [pattern]
    return [expanded for choice in match[2].split(",") for expanded in expand_braces(match[1] + choice + match[3])]


class Expectations:
    def __init__(self, path: Path) -> None:
        self.lines = path.read_text().splitlines()
        self.rules: dict[str, Rule] = {}
        for line in self.lines:
            if match := RULE.fullmatch(line):
                self.rules[line] = Rule(match[1], match[2], re.compile(match[3] or ""))
            elif line and not line.startswith("#"):
                raise SystemExit(f'{path}: invalid line "{line}": expected "skip FILES" or "fail FILES [SUBTESTS]"')

    def is_skipped(self, file: str) -> bool:
        return any(rule.kind == "skip" and rule.covers(file) for rule in self.rules.values())

    def compare(self, results: list[Result], is_full_run: bool) -> tuple[list[str], str]:
        """Returns the differences from the list, and the text of a list without differences."""
        files = {result.file for result in results}
        problems: list[str] = []
        lines: list[str] = []
        expected: set[Result] = set()

        for line in self.lines:
            rule = self.rules.get(line)
            covered = {file for file in files if rule and rule.kind == "fail" and rule.covers(file)}
            if not rule or not covered:
                lines.append(line)
                continue

            matches = [result for result in results if result.file in covered and rule.names.search(result.name)]
            expected.update(matches)
            if passed := [result for result in matches if result.error is None]:
                problems += [f"unexpected pass: {result.file}: {result.name}" for result in passed]
                lines += dict.fromkeys(result.exact_rule() for result in matches if result.error)
            elif not matches and is_full_run:
                problems.append(f"matches no subtest: {line}")
            else:
                lines.append(line)

        if failed := [result for result in results if result.error and result not in expected]:
            problems += [f"unexpected failure: {result.file}: {result.name}: {result.error}" for result in failed]
            lines += ["", NO_REASON, *dict.fromkeys(result.exact_rule() for result in failed)]
        return problems, "\n".join(lines) + "\n"
