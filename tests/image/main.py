"""Starts the image that build.sh has built in each documented set-up. Needs root, and the packages of the tests.

python tests/image/main.py FOLDER [SET-UP...]
"""

import sys
from pathlib import Path

# The look-alike of Fly.io has the code for namespaces and processes.
sys.path.append(str(Path(__file__).resolve().parents[1] / "fly"))

import chart
import platforms
from host import isolate
from runtime import Image
from surroundings import Surroundings

SET_UPS = {
    "docker": platforms.docker,
    "compose": platforms.compose,
    "fly": platforms.fly,
    "swap": platforms.swap,
    "chart": chart.with_postgres,
    "ingress": chart.without_database,
}


def main() -> None:
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(SET_UPS):
        sys.exit(f"usage: tests/image/main.py FOLDER [{' | '.join(SET_UPS)}]...")
    folder = isolate()
    try:
        image, surroundings = Image(Path(sys.argv[1]).resolve(), folder), Surroundings(folder)
        for name in sys.argv[2:] or SET_UPS:
            print(f"image: {SET_UPS[name].__doc__}", flush=True)
            SET_UPS[name](image, surroundings)
    except BaseException:
        for log in sorted((folder / "logs").iterdir(), key=lambda log: log.stat().st_mtime)[-4:]:
            print(f"---- {log.name}", *log.read_text().splitlines()[-20:], sep="\n", flush=True)
        raise
    print("image: passed")


main()
