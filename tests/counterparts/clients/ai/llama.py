"""Calls llama.cpp's server through a gateway, in both of its APIs. Arguments: PROGRAM MODEL PORT ADMIN_URL PROXY_URL"""

import contextlib
import json
import subprocess
import sys
import time
from typing import Any

import anthropic
import openai
import requests
from provider import add_route, target

PROGRAM, MODEL, PORT, ADMIN, PROXY = sys.argv[1:]
SERVER = f"http://127.0.0.1:{PORT}"
PROVIDERS = [{"provider": "openai"}, {"provider": "anthropic", "options": {"anthropic_version": "2023-06-01"}}]
QUESTION: dict[str, Any] = {"model": "m", "max_tokens": 6, "messages": [{"role": "user", "content": "Tell a story."}]}


def ask_openai(url: str, *, streams: bool) -> tuple[str, int, int]:
    chat = openai.OpenAI(base_url=f"{url}/v1", api_key="unused", max_retries=0).chat.completions
    if not streams:
        whole = chat.create(**QUESTION)
        return whole.choices[0].message.content, whole.usage.prompt_tokens, whole.usage.completion_tokens
    *chunks, last = chat.create(**QUESTION, stream=True, stream_options={"include_usage": True})
    text = "".join(chunk.choices[0].delta.content or "" for chunk in chunks)
    return text, last.usage.prompt_tokens, last.usage.completion_tokens


def ask_anthropic(url: str, *, streams: bool) -> tuple[str, int, int]:
    messages = anthropic.Anthropic(base_url=url, api_key="unused", max_retries=0).messages
    if streams:
        with messages.stream(**QUESTION) as stream:
            message = stream.get_final_message()
    else:
        message = messages.create(**QUESTION)
    usage = message.usage
    return message.content[0].text, usage.input_tokens + (usage.cache_read_input_tokens or 0), usage.output_tokens


def is_ready() -> bool:
    with contextlib.suppress(requests.ConnectionError):
        return requests.get(f"{SERVER}/health", timeout=10).ok
    return False


def check() -> int:
    """Compares each answer with the one that the server gives directly. Returns the number of calls."""
    expected, count = ask_openai(SERVER, streams=False), 0
    for library, ask in {"openai": ask_openai, "anthropic": ask_anthropic}.items():
        for provider in PROVIDERS:
            route = f"{library}-{provider['provider']}"
            add_route(ADMIN, route, {"ai-proxy": {**target(provider, SERVER), "llm_format": library}})
            for streams in (False, True):
                answer = ask(f"{PROXY}/{route}", streams=streams)
                assert answer == expected, (route, streams, answer, expected)
                count += 1
    time.sleep(0.5)
    total = requests.get(f"{ADMIN}/cluster/models", timeout=30).json()["total"]
    assert (total["prompt_tokens"], total["completion_tokens"]) == (count * expected[1], count * expected[2]), total
    return count


COMMAND = [PROGRAM, "--model", MODEL, "--host", "127.0.0.1", "--port", PORT, "--offline", "--temp", "0", "-t", "2"]
with subprocess.Popen([*COMMAND, "--ctx-size", "512"], stdout=sys.stderr) as server:
    try:
        deadline = time.monotonic() + 60
        while not is_ready():
            assert server.poll() is None and time.monotonic() < deadline, "the server does not start"
            time.sleep(0.2)
        print(json.dumps({"calls": check()}))
    finally:
        server.kill()
