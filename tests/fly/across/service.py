"""The service behind the nodes, as a program of its own. It answers the path `/NUMBER` after so many milliseconds.

Its one response suits all limit plugins: it has a price, a used unit, and the body of a chat completion.
"""

import asyncio
import contextlib
import json

from bulk.http1 import CONTENT_LENGTH
from network import ON_THE_HOST

PORT = 8100
URL = f"http://{ON_THE_HOST}:{PORT}"
COST_HEADER = "X-Cost"
UNIT = "calls"
TOKENS = 100

COMPLETION = {
    "choices": [{"index": 0, "message": {"role": "assistant", "content": "Hello"}, "finish_reason": "stop"}],
    "usage": {"prompt_tokens": 10, "completion_tokens": TOKENS - 10, "total_tokens": TOKENS},
}
BODY = json.dumps(COMPLETION)
RESPONSE = (
    f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(BODY)}\r\n"
    f"{COST_HEADER}: 1\r\nX-Kong-Limit: {UNIT}=1\r\n\r\n{BODY}"
).encode()


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            if length := CONTENT_LENGTH.search(head.lower()):
                await reader.readexactly(int(length[1]))

            path = head.split(b" ", 2)[1]
            await asyncio.sleep(int(path.removeprefix(b"/")) / 1000)
            writer.write(RESPONSE)


async def serve() -> None:
    server = await asyncio.start_server(respond, ON_THE_HOST, PORT, backlog=4096)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve())
