"""Calls every provider through a gateway with the libraries of OpenAI and Anthropic.

Arguments: HTTP2_PROXY_URL ADMIN_URL PROXY_URL
"""

import asyncio
import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import anthropic
import openai
import requests
from provider import CONTENT_TYPES, KEY, Call, add_route, frame, metric, serve, target

HTTP2_PROXY, ADMIN, PROXY = sys.argv[1:]
PROVIDERS = json.loads((Path(__file__).parents[4] / "crates/ai/src/tests/answers.json").read_text())
TEXT = 'Héllo 🌍\n"}'
SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}}
CLIENT_KEY = "key-of-the-client"
OPENAI = openai.OpenAI(base_url=PROXY, api_key=CLIENT_KEY, max_retries=0, timeout=30)
ANTHROPIC = anthropic.Anthropic(base_url=PROXY, api_key=CLIENT_KEY, max_retries=0, timeout=30)
CALLS: list[Call] = []
ANSWERED: list[Call] = []
REASONS = ("tool_calls", "tool_use", "STOP", "TOOL_CALL", "stop", "COMPLETE")
# What a word in the prompt replaces in the provider's answer.
SPOILED = {
    "Fail": [(f'eason": "{reason}"', 'eason": "error"') for reason in REASONS],
    "Block": [(f'eason": "{reason}"', 'eason": "MODEL_ARMOR"') for reason in REASONS],
    "Garble": [('Paris\\"}', 'Paris\\",}'), ('{"city": "Paris"}', '["Paris"]')],
}


async def answer(call: Call) -> None:
    CALLS.append(call)
    provider = next(provider for provider in PROVIDERS.values() if call.path.startswith(provider["path"]))
    prompt = json.dumps(call.body)
    for word, pairs in SPOILED.items():
        for usual, spoiled in pairs if word in prompt else ():
            provider = json.loads(json.dumps(provider).replace(usual, spoiled))
    if "Refuse" in prompt:
        message = f"too many calls with {KEY if KEY in call.head else 'a signature'}"
        return call.respond(429, json.dumps(provider["error"]).replace("MESSAGE", message))
    ANSWERED.append(call)
    if not (call.body.get("stream") or "stream" in call.path):
        return call.respond(200, json.dumps(provider["whole"]))
    call.begin(200, CONTENT_TYPES[provider["framing"]])
    for name, document in provider["stream"]:
        call.chunk(frame(provider["framing"], name, document))
    call.chunk(b"")


async def overloaded(call: Call) -> None:
    call.respond(503, '{"error": {"message": "overloaded"}}')


async def reason_unseen(call: Call) -> None:
    """Sends a whole answer, but keeps the usage back until the gateway has left."""
    call.begin(200, "text/event-stream")
    call.chunk(frame("events", "", {"choices": [{"index": 0, "delta": {"content": "42"}, "finish_reason": "stop"}]}))
    await asyncio.wait_for(call.reader.read(), 30)


async def break_off(call: Call) -> None:
    call.begin(200, "text/event-stream")
    call.chunk(frame("events", *PROVIDERS["gemini"]["stream"][0]))
    await call.writer.drain()
    call.writer.close()


async def ask_for_delay(call: Call) -> None:
    call.respond(429, json.dumps({"error": {"message": "quota", "details": [{"retryDelay": "36.5s"}]}}))


def ask_openai(route: str, messages: list[Any], *, streams: bool = False, has_tools: bool = True) -> list[Any]:
    """Checks the answer, and returns the messages that continue the chat."""
    chat = OPENAI.with_options(base_url=f"{PROXY}/{route}/v1").chat.completions
    arguments: dict[str, Any] = {"model": "m", "messages": messages}
    if has_tools:
        arguments["tools"] = [{"type": "function", "function": {"name": "weather", "parameters": SCHEMA}}]
    if streams:
        with chat.stream(**arguments, stream_options={"include_usage": True}) as stream:
            completion = stream.get_final_completion()
    else:
        completion = chat.create(**arguments)
    choice, usage = completion.choices[0], completion.usage
    calls = choice.message.tool_calls or []
    assert (choice.message.content, usage.prompt_tokens, usage.completion_tokens) == (TEXT, 11, 7), completion
    assert choice.finish_reason == ("tool_calls" if has_tools else "stop"), completion
    called = [(call.function.name, json.loads(call.function.arguments)) for call in calls]
    assert called == [("weather", {"city": "Paris"})] * has_tools, completion
    return [choice.message, *({"role": "tool", "tool_call_id": call.id, "content": "sunny"} for call in calls)]


def ask_anthropic(route: str, messages: list[Any], *, streams: bool = False, has_tools: bool = True) -> list[Any]:
    """Checks the answer, and returns the messages that continue the chat."""
    client = ANTHROPIC.with_options(base_url=f"{PROXY}/{route}").messages
    arguments: dict[str, Any] = {"model": "m", "messages": messages, "max_tokens": 50}
    if has_tools:
        arguments["tools"] = [{"name": "weather", "input_schema": SCHEMA}]
    if streams:
        with client.stream(**arguments) as stream:
            message = stream.get_final_message()
    else:
        message = client.create(**arguments)
    text, *calls = message.content
    assert (text.text, message.usage.input_tokens, message.usage.output_tokens) == (TEXT, 11, 7), message
    assert message.stop_reason == ("tool_use" if has_tools else "end_turn"), message
    assert [(call.name, call.input) for call in calls] == [("weather", {"city": "Paris"})] * has_tools, message
    results = [{"type": "tool_result", "tool_use_id": call.id, "content": "sunny"} for call in calls]
    return [{"role": "assistant", "content": message.content}, {"role": "user", "content": results}]


LIBRARIES = {"openai": ask_openai, "anthropic": ask_anthropic}


def user(text: str) -> list[Any]:
    return [{"role": "user", "content": text}]


def refusal(library: str, route: str, text: str, **options: bool) -> Any:
    try:
        LIBRARIES[library](route, user(text), **options)
    except (openai.APIStatusError, anthropic.APIStatusError) as error:
        return error
    raise AssertionError(f"{route} has answered")


def check_translation(library: str, name: str, url: str) -> None:
    route, ask, has_tools = f"{library}-{name}", LIBRARIES[library], "without-tools" not in name
    config = target(PROVIDERS[name]["model"], url, input_cost=1000, output_cost=2000)
    add_route(ADMIN, route, {"ai-proxy": {**config, "llm_format": library}})
    for streams in (False, True):
        print(route, f"{streams=}", file=sys.stderr)
        more = ask(route, user("Weather?"), streams=streams, has_tools=has_tools)
        head = CALLS[-1].head
        assert CLIENT_KEY not in head and ("AWS4-HMAC-SHA256" if name == "bedrock" else KEY) in head, head
        if has_tools:
            ask(route, user("Weather?") + more, streams=streams)
            assert all(part in json.dumps(CALLS[-1].body) for part in ("Paris", "sunny")), CALLS[-1].body
        error = refusal(library, route, "Refuse", streams=streams, has_tools=has_tools)
        assert error.status_code == 429 and "too many calls" in error.response.json()["error"]["message"], error
        assert KEY not in error.response.text, error


def check_failover(url: str) -> None:
    models = [PROVIDERS[name]["model"] for name in ("openai", "openai", "anthropic")]
    urls = ["http://127.0.0.1:9", serve(overloaded), url]
    prices = {"input_cost": 1000, "output_cost": 2000}
    targets = [{**target(models[at], urls[at], **prices), "weight": 3 - at} for at in range(3)]
    balancer = {"algorithm": "priority", "failover_criteria": ["error", "http_503", "non_idempotent"]}
    add_route(ADMIN, "failover", {"ai-proxy-advanced": {"targets": targets, "balancer": balancer}})
    for streams in (False, True):
        ask_openai("failover", user("Weather?"), streams=streams)
    add_route(ADMIN, "careful", {"ai-proxy-advanced": {"targets": targets, "balancer": {"algorithm": "priority"}}})
    assert refusal("openai", "careful", "Weather?").status_code == 503, "a request that was sent is not repeated"
    add_route(ADMIN, "away", {"ai-proxy": {**target(models[0], urls[0]), "llm_format": "anthropic"}})
    assert refusal("anthropic", "away", "Weather?").response.json()["error"]["type"] == "api_error"


def check_budgets(url: str) -> None:
    proxy = target(PROVIDERS["openai"]["model"], url, input_cost=1000, output_cost=2000)
    limit = {"name": "openai", "limit": [40], "window_size": [31_536_000]}
    limiter = {"llm_providers": [limit], "window_type": "fixed"}
    add_route(ADMIN, "budget", {"ai-proxy": proxy, "ai-rate-limiting-advanced": limiter})
    assert refusal("openai", "budget", "Refuse").status_code == 429, "an error costs nothing"
    for streams in (False, True, False):
        ask_openai("budget", user("Weather?"), streams=streams)
    error = refusal("openai", "budget", "Weather?")
    assert isinstance(error, openai.RateLimitError) and error.response.headers["x-should-retry"] == "false", error

    strict = {**limiter, "llm_providers": [{**limit, "limit": [2000]}], "strategy": "cluster", "guarantee": "strict"}
    add_route(ADMIN, "strict", {"ai-proxy": proxy, "ai-rate-limiting-advanced": strict})
    ask_openai("strict", user("Weather?"))
    assert 16 <= CALLS[-1].body["max_tokens"] < 2000, "the answer is limited to what is left"
    assert refusal("openai", "strict", "long " * 500).status_code == 429


def check_thinking_budget(url: str) -> None:
    """A strict budget keeps `max_tokens` above the budget for reasoning."""
    proxy = target(PROVIDERS["anthropic"]["model"], url)
    limit = {"name": "anthropic", "limit": [9000], "window_size": [31_536_000]}
    limiter = {"llm_providers": [limit], "window_type": "fixed", "strategy": "cluster", "guarantee": "strict"}
    add_route(ADMIN, "thinking", {"ai-proxy": proxy, "ai-rate-limiting-advanced": limiter})
    for budget, limits, status in [(10_000, {"max_tokens": 20_000}, 429), (10_000, {}, 429), (5000, {}, 200)]:
        body = {"messages": user("Hi"), "thinking": {"type": "enabled", "budget_tokens": budget}, **limits}
        assert requests.post(f"{PROXY}/thinking/", json=body, timeout=30).status_code == status
    assert CALLS[-1].body["thinking"]["budget_tokens"] == 5000 < CALLS[-1].body["max_tokens"] < 9000


def check_transport(url: str) -> None:
    """A lost connection is an error event, a delay is a header, and a photo passes by HTTP/2."""
    for route, server in [("lost", break_off), ("delayed", ask_for_delay)]:
        add_route(ADMIN, route, {"ai-proxy": target(PROVIDERS["gemini"]["model"], serve(server))})
    body = {"messages": user("Hi"), "stream": True}
    assert "broke off" in requests.post(f"{PROXY}/lost/", json=body, timeout=30).text
    for library in LIBRARIES:
        assert refusal(library, "delayed", "Hi", streams=True).response.headers["retry-after"] == "37"
    targets = [target(PROVIDERS["openai"]["model"], url)]
    guard = {"deny_patterns": ["secret"]}
    add_route(ADMIN, "photos", {"ai-proxy-advanced": {"targets": targets}})
    add_route(ADMIN, "guarded", {"ai-proxy": targets[0], "ai-prompt-guard": guard})
    curl = ["curl", "-sk", "--http2", "--json", "@-", f"{HTTP2_PROXY}/photos/"]
    for size, expected in [(3 << 20, "chat.completion"), (8 << 20, "longer than 8388608 bytes")]:
        photo = json.dumps({"messages": user("A" * size)})
        assert expected in subprocess.run(curl, input=photo, capture_output=True, text=True, check=False).stdout
    assert [model.id for model in OPENAI.with_options(base_url=f"{PROXY}/guarded/v1").models.list()] == ["m"]
    assert [model.id for model in ANTHROPIC.with_options(base_url=f"{PROXY}/photos").models.list()] == ["m"]
    assert OPENAI.with_options(base_url=f"{PROXY}/guarded/v1").models.retrieve("m").id == "m"
    assert ANTHROPIC.with_options(base_url=f"{PROXY}/photos").models.retrieve("m").display_name == "m"
    assert requests.get(f"{PROXY}/photos/v1/models/other", timeout=30).status_code == 404


def check_failures(library: str, name: str) -> None:
    """A library raises an error for a failed answer or invalid arguments, and names a block."""
    route, has_tools = f"{library}-{name}", "without-tools" not in name
    for streams in (False, True):
        for word, expected in [("Fail", "did not complete"), ("Garble", "no JSON object")][: 1 + has_tools]:
            try:
                LIBRARIES[library](route, user(word), streams=streams, has_tools=has_tools)
            except (openai.APIError, anthropic.APIError) as error:
                assert expected in str(error), (route, error)
            except ValueError as error:
                # Anthropic's library parses the arguments as they arrive, and so fails before the error event.
                assert streams and word == "Garble" and "parse tool parameter" in str(error), (route, error)
            else:
                raise AssertionError(f"{route} has answered {word}")
    if name == "gemini" and library == "openai":
        chat = OPENAI.with_options(base_url=f"{PROXY}/{route}/v1").chat.completions
        assert chat.create(model="m", messages=user("Block")).choices[0].finish_reason == "content_filter"
    elif name == "gemini":
        client = ANTHROPIC.with_options(base_url=f"{PROXY}/{route}").messages
        with client.stream(model="m", messages=user("Block"), max_tokens=50) as stream:
            assert stream.get_final_message().stop_reason == "refusal"


def check_hang_ups() -> None:
    """A budget of 20,000 tokens pays for at most five answers of 4,000 whose usage the client does not wait for."""
    proxy = target(PROVIDERS["openai"]["model"], serve(reason_unseen))
    limit = {"name": "openai", "limit": [20_000], "window_size": [31_536_000]}
    for route, guarantee in [("left", {}), ("left-strict", {"strategy": "cluster", "guarantee": "strict"})]:
        limiter = {"llm_providers": [limit], "window_type": "fixed", **guarantee}
        add_route(ADMIN, route, {"ai-proxy": proxy, "ai-rate-limiting-advanced": limiter})
        chat = OPENAI.with_options(base_url=f"{PROXY}/{route}/v1").chat.completions
        for _ in range(5):
            with chat.create(model="m", messages=user("Think"), max_tokens=4_000, stream=True) as stream:
                assert next(stream).choices[0].delta.content == "42"
            deadline = time.monotonic() + 20
            while metric(ADMIN, "tidegate_limits_reservations"):
                assert time.monotonic() < deadline, "the reservation stays"
                time.sleep(0.01)
        assert refusal("openai", route, "Think", streams=True).status_code == 429


def main() -> None:
    url = serve(answer)
    for library in LIBRARIES:
        for name in PROVIDERS:
            check_translation(library, name, url)
    check_failover(url)
    check_budgets(url)
    count, deadline = len(ANSWERED), time.monotonic() + 10
    while (total := requests.get(f"{ADMIN}/cluster/models", timeout=30).json()["total"])["requests"] < count:
        assert time.monotonic() < deadline, (total, count)
        time.sleep(0.05)
    counted = (total["requests"], total["prompt_tokens"], total["completion_tokens"], round(total["cost"], 6))
    assert counted == (count, 11 * count, 7 * count, round(0.025 * count, 6)), (total, count)
    assert metric(ADMIN, "tidegate_limits_reservations") == 0
    assert "By consumer" in requests.get(f"{ADMIN}/console/models", timeout=30).text
    for library in LIBRARIES:
        for name in PROVIDERS.keys() - {library}:
            check_failures(library, name)
    check_hang_ups()
    check_thinking_budget(url)
    check_transport(url)
    print(json.dumps({"calls": count}))


main()
