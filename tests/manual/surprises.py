"""Finds what the examples of a page do without showing it: they change a path, lose a protection, or leave a hole."""

import json
import re
from collections.abc import Iterator

LOSS = re.compile(r"requests (?:of|to) .*? lose (?:part of )?the protection of [a-z0-9-]+")


def changed_paths(arrivals: str, shown: str) -> Iterator[str]:
    """The app receives the client's whole path after that of the service, or the page shows what it receives."""
    for sent, received in map(json.loads, arrivals.splitlines()):
        is_whole = received.rstrip("/").endswith(sent.rstrip("/"))
        if not is_whole and not re.search(rf"(^|\s|:\d+){re.escape(received)}($|[\s\"?])", shown):
            yield f"the app receives {sent} as {received}: set strip_path=false, or show that path"


def losses(output: str, shown: str) -> Iterator[str]:
    for line in output.splitlines():
        if any(loss not in shown for loss in LOSS.findall(line)):
            yield f"the page does not show this warning: {line}"


def holes(route_table: str, shown: str) -> Iterator[str]:
    """`route_table` is the output of `tidegate routes --json`."""
    for route in json.loads(route_table)["data"]:
        for hole in route["exposes"]:
            if hole["example"] not in shown:
                yield f"the page does not show this hole: {hole}"
