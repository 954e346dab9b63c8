"""Requests to the gateways."""

import http.client
import math
import re
import time
from contextlib import closing


def connect(port: int) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60))


def send(connection: http.client.HTTPConnection, method: str, path: str) -> tuple[int, str]:
    """Returns the status and the body; the status is 0 if the gateway closes the connection instead."""
    try:
        connection.request(method, path, b"order" if method == "POST" else None)
        response = connection.getresponse()
    except ConnectionError:
        return 0, ""
    return response.status, response.read().decode()


def timed(port: int, path: str = "/", method: str = "GET") -> float:
    """Returns the seconds that a request takes; infinity if it fails."""
    with connect(port) as connection:
        return timed_on(connection, method, path)


def timed_on(connection: http.client.HTTPConnection, method: str, path: str) -> float:
    began = time.monotonic()
    return time.monotonic() - began if send(connection, method, path)[0] == 200 else math.inf


def spares_of(port: int) -> int:
    """Returns the number of connections that the node with this proxy port has opened in advance."""
    with connect(port + 1) as connection:
        metrics = send(connection, "GET", "/metrics")[1]
    return sum(map(int, re.findall(r"^tidegate_upstream_spare_connections_total\S* (\d+)", metrics, re.MULTILINE)))
