"""Many connections to one node: slow downloads, event streams, and requests to a hung service. Also their services.

The services run on the host of the Machines, because so many packets would delay all others in the relay.
"""

import contextlib
import http.client
import itertools
import resource
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

from kit.calls import HOST, Endpoint
from kit.customers import key_of
from kit.fly.machines import Machine
from kit.load.client import Client
from kit.load.exchange import Request
from kit.load.pace import background_loop, in_background, repeat
from kit.network import ON_THE_HOST
from kit.services.bulk import Service
from kit.services.threaded import Server, Visit
from kit.table import ERRORS

from day.configuration import CROWD, HUNG_PORT, MEDIA_PORT

FILE = Random(0).randbytes(1_500_000)
PIECE_BYTES = 32 << 10
BYTES_PER_S = 500_000
EVENT_INTERVAL_S = 0.5
# The memory for the clients of a Machine holds about 4,100 waiting requests. Its CPU quota suffices for this rate.
WAITING = 5500
WAITING_PER_S = 200
# Open files that the rest of the day needs.
OTHER_FILES = 400
HEADERS = {"Host": HOST, "apikey": key_of(CROWD)}


class Crowd:
    def __init__(self, reserved_files: int) -> None:
        # A sentence for each download or stream that was not served whole, until the laws take them.
        self.failures: list[str] = []
        self.file_numbers = itertools.count()

        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        # With few files, a node's bound on connections is lower too.
        self.waiting = min(WAITING, (files_max - OTHER_FILES - reserved_files) // 2)

        Server(ON_THE_HOST, MEDIA_PORT, serve_media)
        self.hung = Service()
        in_background(self.hung.serve(socket.create_server((ON_THE_HOST, HUNG_PORT)))).result()

    def new_file(self) -> str:
        return f"/files/{next(self.file_numbers)}"

    def download_all(self, machine: Machine, paths: list[str]) -> None:
        """The clients pause before they read the body, so that the node holds all responses at once."""
        with ThreadPoolExecutor(len(paths)) as pool:
            list(pool.map(lambda path: self.download(machine, path, pause_s=3), paths))

    def download(self, machine: Machine, path: str, pause_s: float = 0) -> None:
        with self.recording(f"the download of {path} at {machine}"), slow_response(machine, path) as response:
            time.sleep(pause_s)
            for offset in range(0, len(FILE), PIECE_BYTES):
                piece = response.read(PIECE_BYTES)
                assert piece == FILE[offset : offset + PIECE_BYTES], f"cut or wrong after {offset} bytes"
                time.sleep(PIECE_BYTES / BYTES_PER_S)

    @contextlib.contextmanager
    def bystanders(self, machine: Machine) -> Iterator[None]:
        """Keeps 20 event streams open while its block runs, and repeats two downloads: a hit and a miss."""
        ended = threading.Event()

        def listen() -> None:
            with self.recording(f"an event stream at {machine}"), slow_response(machine, "/events/live") as response:
                for expected in map(event, itertools.count()):
                    assert response.read(len(expected)) == expected, f"cut or wrong at {expected!r}"
                    if ended.is_set():
                        return

        def keep_downloading(is_hit: bool) -> None:
            while not ended.wait(0.2):
                self.download(machine, "/files/popular" if is_hit else self.new_file())

        with ThreadPoolExecutor(22) as pool:
            clients = [pool.submit(listen) for _ in range(20)]
            clients += [pool.submit(keep_downloading, is_hit) for is_hit in [True, False]]
            try:
                yield
            finally:
                ended.set()
        for client in clients:
            client.result()

    @contextlib.contextmanager
    def waiting_requests(self, machine: Machine) -> Iterator[None]:
        """Sends requests to a service that accepts and never responds. Their clients wait until the block ends."""
        request = Request("/hung/wait/0", (("apikey", key_of(CROWD)),))
        client = Client(machine.ipv4, keeps_alive=False)
        try:
            in_background(repeat(lambda _: client.send(request), WAITING_PER_S, self.waiting)).result()
            held = len(self.hung.held)
            assert held > self.waiting // 4, f"only {held} of {self.waiting} requests wait at the hung service"
            yield
        finally:
            background_loop().call_soon_threadsafe(client.close)
            background_loop().call_soon_threadsafe(self.hung.end_all)

    @contextlib.contextmanager
    def recording(self, subject: str) -> Iterator[None]:
        try:
            yield
        except ERRORS as error:
            self.failures.append(f"{subject} failed at {time.strftime('%X', time.gmtime())}: {error!r}")


@contextlib.contextmanager
def slow_response(machine: Machine, path: str) -> Iterator[http.client.HTTPResponse]:
    with Endpoint(machine.ipv4, 8000, receive_buffer_bytes=PIECE_BYTES).stream("GET", path, HEADERS) as response:
        assert response.status == 200, f"status {response.status}: {response.read()!r}"
        yield response


def serve_media(visit: Visit) -> None:
    if visit.path != "/live":
        visit.reply(FILE, "Cache-Control: max-age=600", "Content-Type: text/plain")
        return

    visit.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n")
    for number in itertools.count():
        visit.wfile.write(event(number))
        time.sleep(EVENT_INTERVAL_S)


def event(number: int) -> bytes:
    return f"data: {number}\n\n".encode()
