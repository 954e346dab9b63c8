"""Measures a node beside nginx with many, slow and excessive clients. The node's failures and memory have bounds.

Needs root, nginx, Gunicorn, and all that an ordinary day needs. The exit status is 1 if a bound is missed.
"""

from argparse import Namespace

from beside.gateways import Gateways
from beside.rows import ROWS, Bench
from beside.trials import BATCH
from kit import table, workplace
from reference.sites import Host


def parse_options() -> Namespace:
    parser = table.parser_for(__doc__, ROWS)
    add = parser.add_argument
    add("--http", choices=["1.1", "2"], help="the clients' version of HTTP; by default both. Some rows have only 1.1")
    add("--no-nginx", action="store_true", help="leave out nginx, whose figures are only printed")
    add("--count", type=int, default=10_000, help="quiet responses, and WebSockets (%(default)s)")
    add("--handshakes", type=int, default=1500, help="most connections with TLS, which are slow to open (%(default)s)")
    add("--transfers", type=int, default=1000, help="downloads, and POSTs (%(default)s)")
    add("--streams", type=int, default=100, help="most requests at once on a connection of HTTP/2 (%(default)s)")
    add("--seconds", type=int, default=8, help="duration of each overload, and of the bursts (%(default)s)")

    options = workplace.parse_options(parser)
    options.http = [options.http] if options.http else ["1.1", "2"]
    if min(options.count, options.handshakes, options.transfers) <= BATCH:
        parser.error(f"--count, --handshakes and --transfers must exceed {BATCH}, at which memory is first read")
    if min(options.streams, options.seconds) < 1:
        parser.error("--streams and --seconds must be at least 1")
    return options


def main() -> None:
    options = parse_options()
    host = Host(workplace.enter(options), options.program)
    table.measure_all(ROWS, Bench(Gateways(host), options), options)


if __name__ == "__main__":
    main()
