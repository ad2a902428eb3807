"""A preprocessor for mdBook, which adapts the pages to a browser."""

import html
import json
import posixpath
import re
import sys
from typing import Any


def main() -> None:
    # mdBook first asks whether a renderer is supported.
    if sys.argv[1:2] != ["supports"]:
        _, book = json.load(sys.stdin)
        rewrite(book["items"])
        json.dump(book, sys.stdout)


def rewrite(items: list[Any]) -> None:
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            text = without_source_links(chapter["content"], posixpath.dirname(chapter["path"]))
            chapter["content"] = with_breakable_names(with_captions(text))
            rewrite(chapter["sub_items"])


def without_source_links(text: str, folder: str) -> str:
    """A link that leaves the manual becomes the path of its file in the source."""

    def replace(link: re.Match[str]) -> str:
        label, path = link[1], posixpath.normpath(posixpath.join("docs", folder, link[2]))
        if path.startswith("docs/"):
            return link[0]
        return f"`{path}`" if path.endswith(label.strip("`")) else f"{label} (`{path}`)"

    return re.sub(r"\[([^][]+)\]\((\.\./[^)#]*)[^)]*\)", replace, text)


def with_captions(text: str) -> str:
    """Shows the machine, terminal or file that follows a block's language, which mdBook would hide."""

    def replace(fence: re.Match[str]) -> str:
        return f'<div class="caption">{html.escape(fence[2])}</div>\n\n```{fence[1]}'

    return re.sub(r"^```(\w+) (.+)$", replace, text, flags=re.MULTILINE)


def with_breakable_names(text: str) -> str:
    """Lets the names of tests wrap, so that they do not widen a table beyond the page."""
    return re.sub(r"`([a-z]+(?:_[a-z]+){5,})`", lambda name: f"<code>{name[1].replace('_', '_<wbr>')}</code>", text)


if __name__ == "__main__":
    main()
