"""site_links.py FOLDER: checks the links, anchors and images of the site that mdBook has built from this checkout."""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urldefrag, urljoin, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.targets: list[str] = []
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if name == "id" and value)
        self.targets.extend(value for name, value in attrs if name in ("href", "src") and value and tag != "base")


def resolves(url: str, pages: dict[str, Page]) -> bool:
    """The anchors of files outside of the site are checked by `cargo test`."""
    address, anchor = urldefrag(url)
    if address in pages:
        return not anchor or unquote(anchor) in pages[address].anchors
    parts = urlsplit(address)
    return parts.scheme != "file" or Path(unquote(parts.path)).exists()


def main(site: Path) -> None:
    pages = {file.as_uri(): Page(file) for file in site.rglob("*.html")}
    assert (site / "start/tutorial.html").as_uri() in pages, f"{site} is not the site"
    links = [(url, target) for url, page in pages.items() for target in page.targets]
    broken = [f"{url}: {target}" for url, target in links if not resolves(urljoin(url, target), pages)]
    if broken:
        sys.exit("broken links:\n" + "\n".join(broken))
    print(f"{len(links)} links on {len(pages)} pages resolve")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
