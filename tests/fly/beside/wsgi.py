"""The application that Gunicorn runs. It reads the request's body, and responds to `/file/NUMBER` with so many bytes."""

from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

PIECE = bytes(64 << 10)


def application(environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    is_whole = len(environ["wsgi.input"].read()) == int(environ.get("CONTENT_LENGTH") or 0)
    length = int(environ["PATH_INFO"].rpartition("/")[2])
    start_response("200 OK" if is_whole else "400 Bad Request", [("Content-Length", str(length))])
    for offset in range(0, length, len(PIECE)):
        yield PIECE[: length - offset]
