"""Makes the pictures of the console in the documentation, from the demo. It takes about two minutes."""

import argparse
import time
from pathlib import Path

import demo
from harness import chromium, serve_assets

# File name, path, colour scheme and height.
PAGES = [
    ("limits", "/console/limits?consumer=acme", "light", 960),
    ("usage", "/console/usage", "light", 760),
    ("cluster", "/console", "light", 860),
    ("traffic", "/console/traffic?window=60", "dark", 900),
    ("upstreams", "/console/upstreams", "light", 600),
    ("requests", "/console/requests", "light", 640),
    ("explain", "/console/explain?url=localhost/shop/checkout/7", "light", 980),
    ("publish", "/console/config/publish", "light", 900),
    ("form", "/console/config/plugins/new?plugin=rate-limiting", "dark", 780),
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of tidegate")
    parser.add_argument("--into", type=Path, default=Path(__file__).parents[3] / "docs/console", help="target folder")
    parser.add_argument("--assets", type=Path, help="folder with a style sheet and a script to use instead")
    options = parser.parse_args()
    with demo.running(options.program) as running, chromium() as browser:
        context = browser.new_context(base_url=running.console_url, locale="en-GB", device_scale_factor=1.5)
        if options.assets:
            serve_assets(context, options.assets)
        page = context.new_page()
        # The charts need a minute of traffic, and the limits are fullest at the end of a minute of the clock.
        time.sleep(60 + (45 - time.time()) % 60)
        for name, path, scheme, height in PAGES:
            page.emulate_media(color_scheme=scheme)
            page.set_viewport_size({"width": 1280, "height": height})
            page.goto(path)
            page.wait_for_timeout(2500)
            page.screenshot(path=options.into / f"{name}.png")


if __name__ == "__main__":
    main()
