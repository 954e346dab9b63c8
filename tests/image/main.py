"""Starts the image that build.sh has built in each documented set-up. Needs root, and the packages of the tests.

python tests/image/main.py FOLDER [SET-UP...]
"""

import sys
from pathlib import Path

import chart
import platforms
from kit.host import isolate, print_ends_of_logs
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
        print_ends_of_logs()
        raise
    print("image: passed")


main()
