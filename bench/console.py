"""Measures the console of one node in a cluster of real nodes with many routes, all of which get requests.

It prints the size of the first load of the cluster page, the time that the node takes for each page, and the CPU time
that open pages cost. An open page is an event stream, which is all that a browser keeps. The exit code is 1 if a figure
is above its bound.
"""

import argparse
import contextlib
import gzip
import http.client
import itertools
import json
import os
import re
import secrets
import statistics
import sys
import threading
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from launcher import Process, start_node, wait_until

REGIONS = (
    "fra iad syd ams arn atl bog bom bos cdg den dfw ewr eze gdl gig gru hkg jnb lax lhr mad mia nrt ord otp phx qro "
    "scl sea sin sjc waw yul yyz"
)
PAGES = ["/console", "/console/limits", "/console/traffic", "/console/upstreams"]
FIRST_LOAD_BYTES_MAX = 150_000
CLUSTER_PAGE_MS_MAX = 50
CPU_PERCENT_MAX = 2
# Maximum time in seconds until a node has joined, and until all routes had a request.
PREPARATION_S = 300


def configuration(routes: int) -> str:
    """Each route counts its requests and answers them itself."""
    paths = [{"name": f"route-{number}", "paths": [f"/{number}/"]} for number in range(routes)]
    plugins = [
        {"name": "request-termination", "config": {"status_code": 200}},
        {"name": "rate-limiting", "config": {"hour": 10_000_000, "policy": "redis", "redis": {"host": "127.0.0.1"}}},
    ]
    services = [{"name": "all", "url": "http://127.0.0.1:1", "routes": paths}]
    return json.dumps({"_format_version": "3.0", "services": services, "plugins": plugins})


def start_member(program: str, folder: Path, number: int, first_port: int, secret: str) -> Process:
    """A node uses three consecutive ports: for the proxy, the Admin API and the cluster."""
    port, regions = first_port + 3 * number, REGIONS.split()
    settings = {
        "prefix": folder / str(number),
        "node_id": f"node-{number}",
        "region": regions[number % len(regions)],
        "database": "off",
        "declarative_config": folder / "routes.json",
        "proxy_listen": f"127.0.0.1:{port}",
        "admin_listen": f"127.0.0.1:{port + 1}",
        "cluster_listen": f"127.0.0.1:{port + 2}",
        "cluster_advertise": f"127.0.0.1:{port + 2}",
        "cluster_seeds": f"127.0.0.1:{first_port + 2}",
        "cluster_secret": secret,
        "nginx_worker_processes": 1,
        "drain_delay": 0,
    } | dict.fromkeys(["status_listen", "proxy_access_log", "admin_access_log"], "off")
    return start_node(program, settings, log=folder / f"{number}.log")


def get(connection: http.client.HTTPConnection, path: str, /, **headers: str) -> http.client.HTTPResponse:
    connection.request("GET", path, headers={name.replace("_", "-"): value for name, value in headers.items()})
    response = connection.getresponse()
    if response.status != 200:
        raise ConnectionError(f"GET {path} on port {connection.port}: status {response.status}")
    return response


def connect(port: int) -> http.client.HTTPConnection:
    return http.client.HTTPConnection("127.0.0.1", port, timeout=60)


def wait_for_members(newest: Process, port: int, count: int) -> None:
    def alive() -> int:
        return sum(node["state"] == "alive" for node in json.load(get(connect(port), "/cluster"))["nodes"])

    newest.wait_until(lambda: alive() == count, f"{count} nodes form a cluster", PREPARATION_S)


def wait_for_requests(port: int, count: int) -> None:
    def served() -> int:
        return int(json.load(get(connect(port), "/cluster/traffic/timeline?window=900"))["total"]["requests"])

    wait_until(lambda: served() >= count, f"the nodes serve {count} requests", interval_s=5, limit_s=PREPARATION_S)


def send_requests(ports: list[int], routes: int, per_s: int) -> None:
    """Requests every route once as fast as possible, and then goes on at a steady rate."""
    proxies = [connect(port) for port in ports]
    for number in itertools.count():
        proxy = proxies[number % len(proxies)]
        try:
            get(proxy, f"/{number % routes}/").read()
        except OSError:
            # The proxy of the last node may not be open yet.
            proxy.close()
        time.sleep(0 if number < routes else 1 / per_s)


def first_load(port: int) -> tuple[int, int]:
    """Returns the bytes of the cluster page with all its files: as sent, and unpacked."""
    packed = [get(connect(port), PAGES[0], accept_encoding="gzip").read()]
    files = set(re.findall(r'"(/console/assets/[^"]+)"', gzip.decompress(packed[0]).decode()))
    packed += [get(connect(port), file, accept_encoding="gzip").read() for file in files]
    return sum(map(len, packed)), sum(len(gzip.decompress(body)) for body in packed)


def time_in_node_ms(port: int, path: str) -> int:
    # After this pause the node has to ask its peers again.
    time.sleep(2)
    return int(get(connect(port), path, accept_encoding="gzip").headers["X-Kong-Admin-Latency"])


def cpu_percent(pid: int, seconds: int) -> tuple[float, float]:
    """Returns the use of a core by the workers, and by the other threads of a process."""

    def read() -> list[int]:
        sums = [0, 0]
        for thread in Path(f"/proc/{pid}/task").iterdir():
            is_worker = (thread / "comm").read_text().startswith("proxy-")
            sums[0 if is_worker else 1] += int((thread / "schedstat").read_text().split()[0])
        return sums

    before = read()
    time.sleep(seconds)
    workers, others = ((end - start) / seconds / 1e7 for start, end in zip(before, read(), strict=True))
    return workers, others


def cpu_percent_with_pages(pid: int, port: int, paths: list[str], seconds: int) -> tuple[float, float]:
    def drain(events: http.client.HTTPResponse) -> None:
        while events.readline() and not done.is_set():
            pass
        events.close()

    done, readers = threading.Event(), []
    for path in paths:
        events = get(connect(port), path, accept="text/event-stream", connection="close")
        readers.append(threading.Thread(target=drain, args=[events]))
        readers[-1].start()
        time.sleep(0.2)
    used = cpu_percent(pid, seconds)
    done.set()
    for reader in readers:
        reader.join()
    return used


def measure_size(port: int) -> bool:
    """Prints the size of the first load. Returns whether it is within its bound."""
    sent, unpacked = first_load(port)
    print(
        f"first load of the cluster page: {sent:,} bytes sent, at most {FIRST_LOAD_BYTES_MAX:,}; {unpacked:,} unpacked"
    )
    return sent <= FIRST_LOAD_BYTES_MAX


def measure_times(pid: int, port: int, seconds: int) -> bool:
    """Prints the times. Returns whether they are within their bounds."""
    times = {path: [time_in_node_ms(port, path) for _ in range(5)] for path in PAGES}
    for path, times_ms in times.items():
        print(f"{path}: {statistics.median(times_ms)} ms in the node (median), at most {max(times_ms)} ms")
    idle_workers, idle_others = cpu_percent(pid, seconds)
    print(f"no open page: workers {idle_workers:.2f} % of a core, other threads {idle_others:.2f} %")
    costs = []
    for name, paths in [("ten cluster pages", PAGES[:1] * 10), ("ten pages of four kinds", (PAGES * 3)[:10])]:
        workers, others = cpu_percent_with_pages(pid, port, paths, seconds)
        costs.append(others - idle_others)
        print(f"{name}: workers {workers - idle_workers:+.2f} %, other threads {costs[-1]:+.2f} %")
    return max(times[PAGES[0]]) <= CLUSTER_PAGE_MS_MAX and max(costs) <= CPU_PERCENT_MAX


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of tidegate")
    parser.add_argument("--no-times", action="store_true", help="measure only the size")
    parser.add_argument("--nodes", type=int, default=35)
    parser.add_argument("--routes", type=int, default=10_000)
    parser.add_argument("--rate", type=int, default=100, help="requests per second to all nodes together")
    parser.add_argument("--seconds", type=int, default=60, help="length of each measurement of CPU time")
    parser.add_argument("--port", type=int, default=21_000, help="the first of three ports for each node")
    options = parser.parse_args()
    with TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder, secret, nodes = Path(name), secrets.token_hex(32), []
        (folder / "routes.json").write_text(configuration(options.routes))
        for number in range(options.nodes):
            nodes.append(stack.enter_context(start_member(options.program, folder, number, options.port, secret)))
            stack.callback(nodes[-1].kill)
            wait_for_members(nodes[-1], options.port + 1, number + 1)
        proxies = [options.port + 3 * number for number in range(options.nodes)]
        threading.Thread(target=send_requests, args=[proxies, options.routes, options.rate], daemon=True).start()
        wait_for_requests(options.port + 1, options.routes)
        print(f"{options.nodes} nodes, {options.routes:,} routes, load average {os.getloadavg()[0]:.1f}")
        is_fast = options.no_times or measure_times(nodes[0].pid, options.port + 1, options.seconds)
        return 0 if measure_size(options.port + 1) and is_fast else 1


if __name__ == "__main__":
    sys.exit(main())
