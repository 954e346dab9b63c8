"""Runs several days at once, each in namespaces and a cgroup of its own, and reports their results."""

import math
import shlex
import shutil
import signal
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from kit.host import isolated

# Seconds between the starts of two days, because creating a database takes a whole core.
STAGGER_S = 4
# The seconds after the start of a day at which the month may end.
MONTH_LEFT_S = range(30, 240)


class Jobs:
    def __init__(self, options: Namespace):
        self.options = options
        self.starting = threading.Lock()
        self.interrupted = threading.Event()
        self.deadline = math.inf if options.minutes is None else time.monotonic() + 60 * options.minutes

    def run_all(self, seeds: range) -> bool:
        """Returns whether all days have passed."""
        for number in [signal.SIGHUP, signal.SIGINT, signal.SIGTERM]:
            signal.signal(number, lambda *_: self.interrupted.set())

        print(f"each day writes its progress to {self.options.logs}/seed-*/day", flush=True)
        remaining = iter(seeds)
        with ThreadPoolExecutor(self.options.jobs) as pool:
            jobs = [pool.submit(self.run_days, remaining) for _ in range(self.options.jobs)]
        results = [has_passed for job in jobs for has_passed in job.result()]
        print(f"{sum(results)} of {len(results)} days passed, from seed {seeds.start}")
        return all(results) and not self.interrupted.is_set()

    def run_days(self, seeds: Iterator[int]) -> list[bool]:
        """Runs one day after another, and returns whether each has passed. All jobs share `seeds`."""
        results = []
        while (seed := self.next_seed(seeds)) is not None:
            results.append(self.run(seed))
        return results

    def next_seed(self, seeds: Iterator[int]) -> int | None:
        """Waits until another day may start. The first day starts whatever the deadline."""
        with self.starting:
            seed = next(seeds, None)
            if seed in (None, self.options.seed):
                return seed
            if time.monotonic() + STAGGER_S > self.deadline or self.interrupted.wait(STAGGER_S):
                return None
            return seed

    def run(self, seed: int) -> bool:
        logs = logs_of(self.options, seed)
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        arguments = arguments_of(self.options, seed)
        has_passed = self.run_isolated(seed, [*arguments, f"--logs={self.options.logs}"], logs / "day")

        report = f"---- seed {seed}: {'passed' if has_passed else 'FAILED'}\n{(logs / 'day').read_text()}"
        if has_passed:
            shutil.rmtree(logs)
        else:
            report += f"logs: {logs}\nrepeat: python3 {shlex.join(arguments)}\n"
        print(report, flush=True)
        return has_passed

    def run_isolated(self, seed: int, arguments: list[str], log: Path) -> bool:
        month_left_s = self.options.month_left or Random(seed).choice(MONTH_LEFT_S)
        with isolated(arguments, log, has_cgroup=not self.options.no_limits, month_left_s=month_left_s) as process:
            while process.poll() is None and not self.interrupted.is_set():
                time.sleep(1)
        return process.returncode == 0


def logs_of(options: Namespace, seed: int) -> Path:
    return Path(options.logs, f"seed-{seed}")


def arguments_of(options: Namespace, seed: int) -> list[str]:
    """Returns the arguments of Python that run this one day."""
    return [
        sys.argv[0],
        str(options.program),
        f"--seed={seed}",
        f"--moves={options.moves}" if options.moves else f"--length={options.length}",
        f"--customers={options.customers}",
        f"--open-responses={options.open_responses}",
        f"--monthly-limit={options.monthly_limit}",
        *([f"--month-left={options.month_left}"] if options.month_left else []),
        *(["--busy-host"] if options.busy_host else []),
        *(["--no-limits"] if options.no_limits else []),
        *(["--keep-going"] if options.keep_going else []),
    ]
