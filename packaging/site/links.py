"""A preprocessor for mdBook, which keeps the links that work in the repository working on the site.

A link to a file outside of the manual leads to `SOURCE_URL`, such as `https://github.com/OWNER/NAME/blob/main`, and by
default to this checkout. A link to the manual's README.md leads to the site's front page.
"""

import json
import os
import posixpath
import re
import sys
from pathlib import Path
from typing import Any

SOURCE_URL = os.environ.get("SOURCE_URL") or Path(__file__).resolve().parents[2].as_uri()
# The path of a relative link, without its anchor.
RELATIVE_LINK = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")
# mdBook would take the braces at the end of `## GET /history/{id}` for attributes of the heading.
BRACES_OF_HEADING = re.compile(r"^(#+ .*)\{(\w+)\}$", re.MULTILINE)


def on_site(page: str, link: str) -> str:
    path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link))
    if not path.startswith("docs/"):
        return f"{SOURCE_URL}/{path}"
    return link.replace("README.md", "index.md")


def rewrite(chapter: dict[str, Any]) -> None:
    text = RELATIVE_LINK.sub(lambda link: on_site(chapter["path"], link[0]), chapter["content"])
    chapter["content"] = BRACES_OF_HEADING.sub(r"\1&#123;\2&#125;", text)
    rewrite_all(chapter["sub_items"])


def rewrite_all(items: list[Any]) -> None:
    for item in items:
        if "Chapter" in item:
            rewrite(item["Chapter"])


# With arguments, mdBook only asks whether a renderer is supported.
if len(sys.argv) == 1:
    _, book = json.load(sys.stdin)
    rewrite_all(book["items"])
    json.dump(book, sys.stdout)
