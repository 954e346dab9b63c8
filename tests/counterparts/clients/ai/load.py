"""Many streams at once. Arguments: `budget` or `open=PID`, and then ADMIN_URL PROXY_URL of each node."""

import asyncio
import json
import random
import resource
import sys
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import requests
from provider import Call, add_route, frame, metric, serve, target

ADMINS, PROXIES = sys.argv[2::2], sys.argv[3::2]
BUDGET, PARALLEL, PROMPT_TOKENS, OPEN_STREAMS = 100_000, 200, 20, 5_000
BILLED: list[int] = []


def event(delta: dict[str, str], finish: str | None = None, **members: Any) -> bytes:
    choice = {"index": 0, "delta": delta, "finish_reason": finish}
    return frame("events", "", {"id": "c", "model": "m", "choices": [choice], **members})


async def generate(call: Call) -> None:
    """Bills each token that it generates until it notices that the gateway has left."""
    call.begin(200, "text/event-stream")
    BILLED.append(PROMPT_TOKENS)
    tokens = min(call.body["max_tokens"], random.randint(20, 200))
    for sent in range(0, tokens, 4):
        if call.reader.at_eof() or call.writer.is_closing():
            return
        BILLED.append(min(4, tokens - sent))
        call.chunk(event({"content": "word" * BILLED[-1]}))
        await asyncio.sleep(0.05)
    usage = {"prompt_tokens": PROMPT_TOKENS, "completion_tokens": tokens}
    call.chunk(event({}, "stop") + event({}, choices=[], usage=usage) + frame("events", "", "[DONE]"))
    call.chunk(b"")


async def stall(call: Call) -> None:
    call.begin(200, "text/event-stream")
    call.chunk(event({"content": "word"}))
    await call.reader.read()


async def begin(proxy: str, prompt: str) -> tuple[int, asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(proxy).port)
    body = json.dumps({"stream": True, "max_tokens": 200, "messages": [{"role": "user", "content": prompt}]})
    head = f"host: a\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
    writer.write(f"POST /load/ HTTP/1.1\r\n{head}\r\n\r\n{body}".encode())
    return int((await reader.readuntil(b"\r\n\r\n")).split()[1]), reader, writer


def wait_until_nothing_is_reserved() -> None:
    deadline = time.monotonic() + 20
    while any(metric(admin, "tidegate_limits_reservations") for admin in ADMINS):
        assert time.monotonic() < deadline, "reservations stay"
        time.sleep(0.1)


def counted_tokens() -> int:
    total = requests.get(f"{ADMINS[0]}/cluster/models", timeout=30).json()["total"]
    return int(total["prompt_tokens"] + total["completion_tokens"])


def limiter(limit: int, **members: str) -> dict[str, Any]:
    limits = [{"name": "openai", "limit": [limit], "window_size": [31_536_000]}]
    return {"llm_providers": limits, "window_type": "fixed", **members}


async def spend_budget(url: str) -> dict[str, int]:
    """Each client asks until no call of any client was admitted or has ended for five seconds."""
    strict = limiter(BUDGET, strategy="cluster", guarantee="strict")
    add_route(ADMINS[0], "load", {"ai-proxy": target({"provider": "openai"}, url), "ai-rate-limiting-advanced": strict})

    async def complete(proxy: str) -> None:
        status, reader, writer = await begin(proxy, "word" * (PROMPT_TOKENS - 4))
        assert status == 200, status
        await reader.read()
        writer.close()

    # Until a node has seen eight complete streams of a model, a call whose client hangs up keeps its reservation.
    await asyncio.gather(*map(complete, PROXIES * 8))
    counts, latest = {"admitted": 0, "refused": 0, "hung_up": 0}, time.monotonic()

    async def client(number: int) -> None:
        nonlocal latest
        while time.monotonic() < latest + 5:
            status, reader, writer = await begin(PROXIES[number % len(PROXIES)], "word" * (PROMPT_TOKENS - 4))
            assert status in (200, 429), status
            counts["admitted" if status == 200 else "refused"] += 1
            if status == 200:
                counts["hung_up"] += number % 3 == 0
                await (asyncio.sleep(random.uniform(0, 0.3)) if number % 3 == 0 else reader.read())
                latest = time.monotonic()
            writer.close()
            await asyncio.sleep(0 if status == 200 else random.uniform(0.2, 1))

    await asyncio.gather(*map(client, range(PARALLEL)))
    wait_until_nothing_is_reserved()
    return {**counts, "counted": counted_tokens(), "billed": sum(BILLED)}


async def hold_streams(url: str, pid: str) -> dict[str, int]:
    """Measures the memory of translated streams with a budget and a prompt of 1 KB."""
    proxy = {**target({"provider": "openai"}, url), "llm_format": "anthropic"}
    add_route(ADMINS[0], "load", {"ai-proxy": proxy, "ai-rate-limiting-advanced": limiter(10**9)})

    def resident_bytes() -> int:
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize()

    before, streams = resident_bytes(), []
    while len(streams) < OPEN_STREAMS:
        streams += await asyncio.gather(*(begin(PROXIES[0], "word " * 200) for _ in range(50)))
    assert {status for status, _, _ in streams} == {200}
    grown = resident_bytes() - before
    assert metric(ADMINS[0], "tidegate_limits_reservations") == OPEN_STREAMS
    for _, _, writer in streams:
        writer.close()
        await writer.wait_closed()
    wait_until_nothing_is_reserved()
    return {"bytes_per_stream": grown // OPEN_STREAMS}


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
MODE, _, PID = sys.argv[1].partition("=")
print(json.dumps(asyncio.run(spend_budget(serve(generate)) if MODE == "budget" else hold_streams(serve(stall), PID))))
