"""A provider of language models on loopback, and what the scripts need to put a gateway before it."""

import asyncio
import json
import struct
import threading
import zlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import requests

KEY = "key-of-the-provider"
AUTH = {"header_name": "x-key", "header_value": KEY}
CONTENT_TYPES = {
    "events": "text/event-stream",
    "lines": "application/x-ndjson",
    "aws": "application/vnd.amazon.eventstream",
}


@dataclass
class Call:
    head: str
    body: Any
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    @property
    def path(self) -> str:
        return self.head.split()[1]

    def respond(self, status: int, document: str) -> None:
        self.begin(status, "application/json", f"content-length: {len(document.encode())}")
        self.writer.write(document.encode())

    def begin(self, status: int, content_type: str, framing: str = "transfer-encoding: chunked") -> None:
        self.writer.write(f"HTTP/1.1 {status} -\r\ncontent-type: {content_type}\r\n{framing}\r\n\r\n".encode())

    def chunk(self, data: bytes) -> None:
        self.writer.write(b"%x\r\n%s\r\n" % (len(data), data))


def frame(framing: str, name: str, document: Any) -> bytes:
    data = (document if isinstance(document, str) else json.dumps(document, ensure_ascii=False)).encode()
    if framing == "lines":
        return data + b"\n"
    if framing == "events":
        return (f"event: {name}\n".encode() if name else b"") + b"data: " + data + b"\n\n"
    headers = b"\x0b:event-type\x07" + struct.pack(">H", len(name)) + name.encode()
    prelude = struct.pack(">II", 16 + len(headers) + len(data), len(headers))
    message = prelude + struct.pack(">I", zlib.crc32(prelude)) + headers + data
    return message + struct.pack(">I", zlib.crc32(message))


def serve(answer: Callable[[Call], Awaitable[None]]) -> str:
    """Starts a server on a thread of its own, and returns its URL."""

    async def connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                length = int(head.lower().partition("content-length:")[2].split()[0])
                await answer(Call(head, json.loads(await reader.readexactly(length)), reader, writer))
                await writer.drain()
        except asyncio.IncompleteReadError, ConnectionError:
            pass
        finally:
            writer.close()

    loop = asyncio.new_event_loop()
    server = loop.run_until_complete(asyncio.start_server(connection, "127.0.0.1", 0, backlog=4096))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


def target(model: dict[str, Any], url: str, **options: Any) -> dict[str, Any]:
    """Returns the config for a model that is served at `url`."""
    keys = {"aws_access_key_id": "id", "aws_secret_access_key": KEY}
    return {
        "route_type": "llm/v1/chat",
        "model": {"name": "m", **model, "options": {**model.get("options", {}), **options, "upstream_url": url}},
        "auth": keys if model["provider"] == "bedrock" else AUTH,
        "logging": {"log_statistics": True},
    }


def add_route(admin: str, name: str, plugins: dict[str, Any]) -> None:
    """Adds the route `/NAME` with these plugins, and waits until all nodes have it."""

    def write(method: str, path: str, entity: dict[str, Any]) -> None:
        response = requests.request(method, f"{admin}{path}?wait=all", json=entity, timeout=30)
        assert response.ok, (path, response.text)

    write("PUT", "/services/models", {"url": "http://127.0.0.1:9"})
    write("POST", "/services/models/routes", {"name": name, "paths": [f"/{name}/"]})
    for plugin, config in plugins.items():
        write("POST", f"/routes/{name}/plugins", {"name": plugin, "config": config})


def metric(admin: str, name: str) -> float:
    lines = requests.get(f"{admin}/metrics", timeout=30).text.splitlines()
    values = [float(line.split()[-1]) for line in lines if line.startswith(name)]
    assert values, name
    return sum(values)
