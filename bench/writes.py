"""Compares the CPU time of a write of the Admin API between two programs, such as one without the history and one with it.

Each program gets a node of its own. The node first gets enough writes to fill the history, and then the measured ones at
a fixed rate. Both get these at the same time, so that the noise of the machine hits them alike. The exit code is 1 if the
second program needs more than 1.3 times the CPU time of the first.
"""

import argparse
import http.client
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Barrier

from launcher import start_node

RATIO_MAX = 1.3
WRITERS = 10
FILL_S = 600


def cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def write(port: int, service: int, count: int, rate: float | None = None) -> None:
    connection, start = http.client.HTTPConnection("127.0.0.1", port, timeout=60), time.monotonic()
    for number in range(count):
        if rate:
            time.sleep(max(0, start + number / rate - time.monotonic()))
        body = json.dumps({"host": "a.test", "port": number % 65_535 + 1})
        connection.request("PUT", f"/services/s{service}", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read()
        if response.status != 200:
            raise ConnectionError(f"status {response.status}: {text!r}")


def accepts_a_write(port: int) -> bool:
    write(port, 0, 1)
    return True


def measure(program: str, database_url: str | None, port: int, filled: Barrier, options: argparse.Namespace) -> float:
    """Returns the CPU time of the node for one write, in milliseconds."""
    with TemporaryDirectory() as folder:
        settings = {"prefix": f"{folder}/prefix", "admin_listen": f"127.0.0.1:{port}", "drain_delay": "0"}
        settings |= {"proxy_listen": f"127.0.0.1:{port + 1}", "status_listen": "off"}
        settings |= {"database": "postgres", "database_url": database_url} if database_url else {}

        with start_node(program, settings, "--run-migrations", log=Path(folder, "log")) as node:
            node.wait_until(lambda: accepts_a_write(port), "the node accepts a write")
            with ThreadPoolExecutor(WRITERS) as pool:
                list(pool.map(lambda one: write(port, one, options.fill // WRITERS), range(WRITERS)))
            filled.wait()

            before = cpu_s(node.pid)
            write(port, 0, options.writes, options.rate)
            return (cpu_s(node.pid) - before) * 1000 / int(options.writes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs=2, metavar="PROGRAM", help="path of tidegate")
    parser.add_argument("--postgres", nargs=2, metavar="URL", help="an empty database for each, for their stores")
    parser.add_argument("--fill", type=int, default=30_000, help="number of writes before the measured ones")
    parser.add_argument("--writes", type=int, default=1_500, help="number of measured writes")
    parser.add_argument("--rate", type=float, default=50, help="measured writes in a second")
    parser.add_argument("--port", type=int, default=18_700, help="the first of four ports")
    options = parser.parse_args()
    urls, filled = options.postgres or [None, None], Barrier(2, timeout=FILL_S)

    def measure_one(number: int) -> float:
        return measure(options.programs[number], urls[number], options.port + 2 * number, filled, options)

    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(measure_one, range(2))
    print(f"CPU time of a write: {first:.3f} ms and {second:.3f} ms, which is {second / first:.2f} times as much")
    return int(second > RATIO_MAX * first)


if __name__ == "__main__":
    sys.exit(main())
