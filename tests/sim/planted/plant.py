#!/usr/bin/env python3
"""Applies the replacements of planted bugs. README.md describes their files; tests/tools/planted calls this."""

import argparse
import functools
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path


class BugError(Exception):
    """A bug's file is malformed, or no longer fits the source."""


@dataclass
class Replacement:
    """Lines of one function or constant, and the lines that replace them."""

    folder: str
    item: str
    old: list[str] = field(default_factory=list)
    new: list[str] = field(default_factory=list)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--check", action="store_true", help="only check that each bug fits the source")
    mode.add_argument("--into", type=Path, metavar="COPY", help="plant in a copy, and print the changed files")
    parser.add_argument("bugs", type=Path, nargs="+")
    arguments = parser.parse_args()

    root = arguments.into or Path(__file__).resolve().parents[3]
    status = 0
    for bug in arguments.bugs:
        try:
            changed = plant(root, parse(bug.read_text()))
            if arguments.check:
                check_finder(root, bug.read_text())
        except (BugError, OSError) as error:
            print(f"{bug}: {error}", file=sys.stderr)
            status = 1
            continue
        if arguments.into:
            for path, lines in changed.items():
                path.write_text("\n".join(lines))
                print(path.relative_to(root))
            sources.cache_clear()
    return status


def parse(text: str) -> list[Replacement]:
    """Returns the replacements in the text of a bug's file."""
    head, *blocks = text.split("\nIn: ")
    for name in ("Kind", "Found by"):
        if f"\n{name}: " not in head:
            raise BugError(f"no line starts with `{name}: `")
    if not blocks:
        raise BugError("no line starts with `In: `")
    replacements = []
    for block in blocks:
        place, *lines = block.rstrip("\n").split("\n")
        if not re.fullmatch(r"\S+ (fn|const) \w+", place):
            raise BugError(f"expected `In: FOLDER fn NAME` or `In: FOLDER const NAME`, found `In: {place}`")
        folder, item = place.split(" ", 1)
        replacement = Replacement(folder, item)
        for line in lines:
            mark = line[:2].rstrip()
            if mark not in ("", "-", "+"):
                raise BugError(f"`{line}` starts with neither `- `, `+ ` nor two spaces")
            if mark != "+":
                replacement.old.append(line[2:])
            if mark != "-":
                replacement.new.append(line[2:])
        if not replacement.old or replacement.old == replacement.new:
            raise BugError(f"`{item}` needs lines to look for, and a change to them")
        replacements.append(replacement)
    return replacements


def check_finder(root: Path, text: str) -> None:
    """Checks that the package and the suite that must find a bug exist."""
    package, _, options = text.split("\nFound by: ")[1].split("\n")[0].partition(" ")
    if package == "sim":
        return
    if package.startswith("tests/etcd/"):
        if not (root / package).exists():
            raise BugError(f"there is no file `{package}`")
        return
    if package not in targets(root):
        raise BugError(f"there is no package `{package}`")
    for suite in re.findall(r"--test (\S+)", options):
        if suite not in targets(root)[package]:
            raise BugError(f"`{package}` has no suite `{suite}`")


@functools.cache
def targets(root: Path) -> dict[str, set[str]]:
    """Returns the names of each package's targets."""
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=root)
    return {it["name"]: {target["name"] for target in it["targets"]} for it in json.loads(metadata)["packages"]}


def plant(root: Path, replacements: list[Replacement]) -> dict[Path, list[str]]:
    """Returns the new lines of each file that the replacements change. Writes nothing."""
    changed: dict[Path, list[str]] = {}
    for replacement in replacements:
        files = {path: changed.get(path, lines) for path, lines in sources(root / replacement.folder).items()}
        found = [(path, start) for path, lines in files.items() for start in matches(lines, replacement)]
        if not found and not any(any(items(lines, replacement.item)) for lines in files.values()):
            raise BugError(f"there is no `{replacement.item}` in {replacement.folder}")
        if len(found) != 1:
            raise BugError(
                f"these lines occur {len(found)} times in `{replacement.item}` of {replacement.folder}, not once:\n"
                + "\n".join(f"    {line}" for line in replacement.old)
            )
        path, start = found[0]
        lines = files[path]
        margin = " " * (indent(lines[start]) - indent(replacement.old[0]))
        new = [line and margin + line for line in replacement.new]
        changed[path] = lines[:start] + new + lines[start + len(replacement.old) :]
    return changed


@functools.cache
def sources(folder: Path) -> dict[Path, list[str]]:
    return {path: path.read_text().split("\n") for path in sorted(folder.rglob("*.rs"))}


def matches(lines: list[str], replacement: Replacement) -> Iterator[int]:
    """Yields each index at which the old lines start inside an item of that name. Indentation is ignored."""
    old = [line.strip() for line in replacement.old]
    for first, end in items(lines, replacement.item):
        for start in range(first, end - len(old) + 1):
            if [line.strip() for line in lines[start : start + len(old)]] == old:
                yield start


def items(lines: list[str], item: str) -> Iterator[tuple[int, int]]:
    """Yields the line range of each item of this name. rustfmt ends an item at the indentation of its first line."""
    header = re.compile(rf" *(pub(\(.*?\))? )?(const )?(async )?{item}\b")
    for first, line in enumerate(lines):
        if item in line and header.match(line):
            for last in range(first, len(lines)):
                is_closed = indent(lines[last]) == indent(line) or item.startswith("const ")
                if is_closed and lines[last].endswith(("}", ";")):
                    yield first, last + 1
                    break


def indent(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


if __name__ == "__main__":
    sys.exit(main())
