"""Starts, awaits, measures and stops nodes and the programs around them."""

import contextlib
import os
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[2]
# Maximum time for each wait, in seconds. Generous, because the machine may be busy.
WAIT_S = 90
# Ports that no other test uses, if a test runs the script.
SPARE_PORTS = [int(port) for port in os.environ.get("SPARE_PORTS", "").split()]


class Process(subprocess.Popen[bytes]):
    """A running program. The end of a `with` block stops it."""

    def __init__(self, command: Sequence[object], log: Path | None = None, **options: Any) -> None:
        """The output is appended to `log`, if there is one. The options are those of `Popen`."""
        words = [str(word) for word in command]
        self.name = " ".join(words)
        self.log = log

        with log.open("ab") if log else contextlib.nullcontext() as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            options = streams | options
            super().__init__(words, **options)

    def __exit__(self, *error: object) -> None:
        self.stop()
        super().__exit__(None, None, None)

    def wait_until(self, condition: Callable[[], object], description: str, limit_s: float = WAIT_S) -> None:
        """Waits for a state of the program, which may refuse connections until then. Fails at once if it ends."""

        def holds() -> object:
            assert self.poll() is None, f"{self.name} has ended with status {self.returncode}"
            return condition()

        try:
            wait_until(holds, description, tolerated=ConnectionError, limit_s=limit_s)
        except AssertionError as error:
            if self.log:
                error.add_note(f"its log:\n{self.log.read_text(errors='replace')}")
            raise

    def wait_for_port(self, port: int, host: str = "127.0.0.1") -> None:
        """Waits until a port accepts connections. A node opens the port of its proxy when it serves requests."""

        def listens() -> bool:
            with socket.socket(family_of(host)) as probe:
                return probe.connect_ex((host, port)) == 0

        self.wait_until(listens, f"{self.name} listens on {host}:{port}")

    def cpu_s(self) -> float:
        # The id of the process's clock, as clock_getcpuclockid(3) computes it.
        return time.clock_gettime(~self.pid << 3 | 2)

    def resident_bytes(self) -> int:
        return self.status_bytes("VmRSS")

    def peak_bytes(self) -> int:
        return self.status_bytes("VmHWM")

    def status_bytes(self, field: str) -> int:
        """Returns 0 for a process that is ending."""
        found = re.search(rf"{field}:\s*(\d+) kB", Path(f"/proc/{self.pid}/status").read_text())
        return int(found[1]) << 10 if found else 0

    def stop(self) -> None:
        """Asks the program to end, and waits for that. A program that does not end is killed, which is an error."""
        self.terminate()
        try:
            self.wait(WAIT_S)
        except subprocess.TimeoutExpired:
            self.kill()
            self.wait()
            raise


def run(*command: object, **options: Any) -> str:
    """Runs a command that must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{' '.join(words)}: status {done.returncode}\n{done.stdout}{done.stderr}"
    return str(done.stdout)


def start_node(program: str | Path, settings: Mapping[str, object], *words: object, log: Path | None = None) -> Process:
    """Runs `tidegate start` with further arguments. The node inherits no variable, so it has no other settings."""
    return Process([program, "start", *words], log, env=environment(settings))


def environment(settings: Mapping[str, object]) -> dict[str, str]:
    """Returns the settings of a node as environment variables."""
    return {f"TIDEGATE_{name.upper()}": str(value) for name, value in settings.items()}


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    if SPARE_PORTS:
        return SPARE_PORTS.pop()
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def wait_until(
    condition: Callable[[], object],
    description: str = "the condition holds",
    *,
    tolerated: type[Exception] | tuple[()] = (),
    interval_s: float = 0.05,
    limit_s: float = WAIT_S,
) -> None:
    """Waits until `condition` returns a true value. An error of the type `tolerated` counts as false."""
    deadline = time.monotonic() + limit_s
    while True:
        try:
            if outcome := condition():
                return
        except tolerated as error:
            outcome = error

        assert time.monotonic() < deadline, f"not within {limit_s} s: {description} (last result: {outcome})"
        time.sleep(interval_s)


def wait_for(description: str, condition: Callable[[], object], interval: float = 0.2, limit_s: float = WAIT_S) -> None:
    """Waits until `condition` returns a true value. An OSError counts as false."""
    wait_until(condition, description, tolerated=OSError, interval_s=interval, limit_s=limit_s)


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.time()))


def at_once[Item](action: Callable[[Item], None], items: Iterable[Item]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, list(items)))
