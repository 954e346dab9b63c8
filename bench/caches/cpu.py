"""Compares the CPU time of a hit with that of nginx. Each has one worker on the same core, and they take short turns."""

import contextlib
import ctypes
import os
import statistics
import subprocess
import time

from caches.fleet import Cell
from caches.programs import PROXY_PORT, Instance, Programs
from caches.service import Resource

RATIO_MAX = 0.9
ROUNDS = 101
REQUESTS = 3200
CONNECTIONS = 32


def compare(programs: Programs, resource: Resource) -> dict[str, Cell]:
    node = programs.lone_node()
    nginx = programs.nginx(workers=1)
    for instance in [node, nginx]:
        microseconds_per_hit(instance, resource)
        for thread in instance.threads():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})

    resource.requests = 0
    rounds = [(microseconds_per_hit(node, resource), microseconds_per_hit(nginx, resource)) for _ in range(ROUNDS)]
    assert resource.requests == 0, f"{resource.requests} requests were no hits"

    low, ratio, high = statistics.quantiles(ours / theirs for ours, theirs in rounds)
    node_us, nginx_us = map(statistics.median, zip(*rounds, strict=True))
    return {
        "tidegate": Cell(f"{node_us:.1f} µs; {ratio:.2f} ({low:.2f}–{high:.2f})", ratio <= RATIO_MAX),
        "nginx": Cell(f"{nginx_us:.1f} µs", True),
    }


def microseconds_per_hit(instance: Instance, resource: Resource) -> float:
    url = f"http://{instance.host}:{PROXY_PORT}{resource.path}"
    command = f"taskset -c {max(os.sched_getaffinity(0))} h2load --h1 -c {CONNECTIONS} -n {REQUESTS} {url}"
    before_s = cpu_s(instance)
    output = subprocess.check_output(command.split(), text=True)
    assert f"status codes: {REQUESTS} 2xx" in output, output
    return (cpu_s(instance) - before_s) * 1e6 / REQUESTS


def cpu_s(instance: Instance) -> float:
    """Reads the CPU clocks of the processes, because the ticks in /proc are too coarse for a short round."""
    total_s = 0.0
    for process in instance.processes():
        clock = ctypes.c_int()
        error = ctypes.CDLL(None).clock_getcpuclockid(int(process.name), ctypes.byref(clock))
        assert error == 0, f"no CPU clock for {process}: {os.strerror(error)}"
        total_s += time.clock_gettime(clock.value)
    return total_s
