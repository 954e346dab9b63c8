"""Many connections to one node: slow downloads, event streams, and requests to a hung service. Also their services.

The services run on the host of the Machines, because so many packets would delay all others in the relay.
"""

import contextlib
import http.client
import http.server
import itertools
import resource
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

from clients import HOST
from machines import Machine
from network import ON_THE_HOST

from day.configuration import CROWD, HUNG_PORT, MEDIA_PORT, key_of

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


class Media(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        if self.path != "/live":
            fields = f"Cache-Control: max-age=600\r\nContent-Type: text/plain\r\nContent-Length: {len(FILE)}"
            self.wfile.write(f"HTTP/1.1 200 OK\r\n{fields}\r\n\r\n".encode())
            self.wfile.write(FILE)
            return

        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n")
        for number in itertools.count():
            self.wfile.write(event(number))
            time.sleep(EVENT_INTERVAL_S)

    def log_message(self, *_: object) -> None:
        pass


class MediaServer(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def handle_error(self, *_: object) -> None:
        """A stream ends when its client leaves."""


class Crowd:
    def __init__(self, reserved_files: int) -> None:
        # A sentence for each download or stream that was not served whole, until the laws take them.
        self.failures: list[str] = []
        self.file_numbers = itertools.count()

        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
        # With few files, a node's bound on connections is lower too.
        self.waiting = min(WAITING, (files_max - OTHER_FILES - reserved_files) // 2)

        server = MediaServer((ON_THE_HOST, MEDIA_PORT), Media)
        threading.Thread(target=server.serve_forever, daemon=True).start()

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
                    assert response.read(len(expected)) == expected, f"cut or wrong at {expected}"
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
        request = f"GET /hung HTTP/1.1\r\nHost: {HOST}\r\napikey: {key_of(CROWD)}\r\n\r\n".encode()
        with contextlib.ExitStack() as service, contextlib.ExitStack() as clients:
            listener = service.enter_context(socket.create_server((ON_THE_HOST, HUNG_PORT), backlog=4096))
            listener.setblocking(False)
            accepted = 0
            began = time.monotonic()
            for number in range(self.waiting):
                time.sleep(max(0, began + number / WAITING_PER_S - time.monotonic()))
                with contextlib.suppress(ConnectionError):
                    clients.enter_context(socket.create_connection((machine.ipv4, 8000), 30)).sendall(request)
                with contextlib.suppress(BlockingIOError):
                    while accepted < self.waiting:
                        service.enter_context(listener.accept()[0])
                        accepted += 1

            assert accepted > self.waiting // 4, f"only {accepted} of {self.waiting} requests reached the hung service"
            yield

    @contextlib.contextmanager
    def recording(self, subject: str) -> Iterator[None]:
        try:
            yield
        except (AssertionError, OSError, http.client.HTTPException) as error:
            self.failures.append(f"{subject} failed at {time.strftime('%X', time.gmtime())}: {error!r}")


@contextlib.contextmanager
def slow_response(machine: Machine, path: str) -> Iterator[http.client.HTTPResponse]:
    """The socket has a small buffer, so that the node holds what the client has not read."""
    with contextlib.closing(http.client.HTTPConnection(HOST)) as connection:
        connection.sock = socket.socket()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
        connection.sock.settimeout(30)
        connection.sock.connect((machine.ipv4, 8000))
        connection.request("GET", path, headers=HEADERS)
        with connection.getresponse() as response:
            assert response.status == 200, f"status {response.status}: {response.read()}"
            yield response


def event(number: int) -> bytes:
    return f"data: {number}\n\n".encode()
