"""Makes world.svg, the outlines behind the console's map, from Natural Earth's public-domain land areas.

    npm pack world-atlas@2.0.2 && tar xzf world-atlas-2.0.2.tgz
    python3 world.py package/land-50m.json > world.svg

The projection is Miller's, and must agree with `project` in pages/cluster/places.rs.
"""

import itertools
import json
import math
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Point = tuple[float, float]

# Longitude of the left edge: the Bering Strait, where no continent is cut. Latitudes of the upper and lower edges.
WEST, NORTH, SOUTH = -169.0, 78.0, -57.0
# The picture has whole coordinates from 0 to WIDTH, which are short to write.
WIDTH = 4000
# Greatest distance between an outline and its reduced form, and the smallest area of an island, in these units.
TOLERANCE, AREA_MIN = 1.5, 40.0


def project(longitude: float, latitude: float) -> Point:
    def height(degrees: float) -> float:
        return 1.25 * math.log(math.tan(math.pi / 4 + 0.4 * math.radians(degrees)))

    return (longitude - WEST) / 360 * WIDTH, (height(NORTH) - height(latitude)) / math.tau * WIDTH


def rings(topology: dict[str, Any]) -> Iterator[list[Point]]:
    """Yields the coasts of a TopoJSON file as longitudes and latitudes."""
    (scale_x, scale_y), (left, bottom) = topology["transform"]["scale"], topology["transform"]["translate"]
    arcs = []
    for steps in topology["arcs"]:
        xs, ys = map(itertools.accumulate, zip(*steps, strict=True))
        arcs.append([(x * scale_x + left, y * scale_y + bottom) for x, y in zip(xs, ys, strict=True)])
    for geometry in topology["objects"]["land"]["geometries"]:
        for ring in itertools.chain.from_iterable(geometry["arcs"]):
            yield [point for arc in ring for point in (arcs[arc] if arc >= 0 else arcs[~arc][::-1])]


def unwrapped(ring: list[Point]) -> list[Point]:
    """Removes the jumps at 180 degrees, and moves the ring between the edges of the map."""
    joined = ring[:1]
    for longitude, latitude in ring[1:]:
        joined.append((longitude - 360 * round((longitude - joined[-1][0]) / 360), latitude))
    middle = sum(longitude for longitude, _ in joined) / len(joined)
    return [(longitude - 360 * ((middle - WEST) // 360), latitude) for longitude, latitude in joined]


def reduced(line: list[Point]) -> list[Point]:
    """The algorithm of Douglas and Peucker."""
    (x0, y0), (x1, y1) = line[0], line[-1]
    length = math.dist(line[0], line[-1])

    def distance(at: int) -> float:
        x, y = line[at]
        return abs((x1 - x0) * (y0 - y) - (x0 - x) * (y1 - y0)) / length if length else math.dist(line[0], line[at])

    farthest = max(range(len(line)), key=distance)
    if distance(farthest) <= TOLERANCE:
        return [line[0], line[-1]]
    return reduced(line[: farthest + 1])[:-1] + reduced(line[farthest:])


def area(ring: list[Point]) -> float:
    return abs(sum(x0 * y1 - x1 * y0 for (x0, y0), (x1, y1) in itertools.pairwise(ring))) / 2


def path(ring: list[Point]) -> str:
    whole = [(round(x), round(y)) for x, y in ring[:-1]]
    steps = " ".join(f"{x1 - x0} {y1 - y0}" for (x0, y0), (x1, y1) in itertools.pairwise(whole))
    return f"M{whole[0][0]} {whole[0][1]}l{steps}z".replace(" -", "-")


def main() -> None:
    coasts = (unwrapped(ring) for ring in rings(json.loads(Path(sys.argv[1]).read_text())))
    shown = (ring for ring in coasts if any(SOUTH < latitude < NORTH for _, latitude in ring))
    outlines = (reduced([project(*point) for point in ring]) for ring in shown)
    land = "".join(path(ring) for ring in outlines if area(ring) >= AREA_MIN)
    print(f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {round(project(0, SOUTH)[1])}">')
    print("<!-- Made with Natural Earth (public domain) by world.py. -->")
    print(f'<path fill="#7d8ba1" fill-opacity=".22" fill-rule="evenodd" d="{land}"/>\n</svg>')


if __name__ == "__main__":
    main()
