"""The applications that real servers of WSGI and ASGI run."""

import time
from collections.abc import Awaitable, Callable, Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

PIECE = bytes(64 << 10)
# Seconds for which a request of `working` occupies a thread.
WORK_S = 0.02


def files(environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    """Reads the request's body, and responds to `/file/NUMBER` with so many bytes."""
    is_whole = len(environ["wsgi.input"].read()) == int(environ.get("CONTENT_LENGTH") or 0)
    length = int(environ["PATH_INFO"].rpartition("/")[2])
    start_response("200 OK" if is_whole else "400 Bad Request", [("Content-Length", str(length))])
    for offset in range(0, length, len(PIECE)):
        yield PIECE[: length - offset]


def working(_: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    time.sleep(WORK_S)
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]


async def asynchronous(_scope: object, _receive: object, send: Callable[[object], Awaitable[None]]) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
    await send({"type": "http.response.body", "body": b"ok"})
