"""Holds conversations of three turns with tools, reasoning and cache marks, with each library and provider and across
each failover. Every request must be valid for its provider, and lose nothing unnamed. Arguments: ADMIN_URL PROXY_URL
"""

import itertools
import json
import sys
from pathlib import Path
from typing import Any

import anthropic
import openai
from provider import CONTENT_TYPES, Call, add_route, frame, serve, target
from request_models import CHECKS

ADMIN, PROXY = sys.argv[1:]
ANSWERS = json.loads((Path(__file__).parents[4] / "crates/ai/src/tests/answers.json").read_text())
THOUGHT, SIGNATURE, GEMINI_SIGNATURE = "Let me look", "Y2xhdWRl", "c2ln"
MARK = {"type": "ephemeral", "ttl": "1h"}
SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}}
# The name of each provider's model, and the id of its calls.
PROVIDERS = {
    "openai": ("gpt-5", "call_" + "a" * 24),
    "server": ("kimi", "functions.weather:0"),
    "mistral": ("mistral-small", "D681PevKs"),
    "anthropic": ("claude-sonnet-4-5", "toolu_01A09q90qw90lq917835lq9"),
    "bedrock": ("eu.anthropic.claude-sonnet-4-5", "tooluse_kZJMlvQmRJ6eAyJE5GIl7Q"),
    "gemini": ("gemini-2.5-pro", ""),
    "cohere": ("command-a-reasoning", "weather_" + "b" * 40),
    "ollama": ("qwen3", ""),
}
CLAUDE = ("anthropic", "bedrock")
DOWN: set[str] = set()
SERVED: list[tuple[str, Any]] = []
OPENAI = openai.OpenAI(base_url=PROXY, api_key="unused", max_retries=0, timeout=30)
ANTHROPIC = anthropic.Anthropic(base_url=PROXY, api_key="unused", max_retries=0, timeout=30)


def answer_of(name: str) -> dict[str, Any]:
    """Returns the provider's entry of `answers.json` with reasoning."""
    call_id = PROVIDERS[name][1]
    if name in CLAUDE:
        call_id += str(len(SERVED))
    text = json.dumps(ANSWERS.get(name, ANSWERS["openai"])).replace('"t1"', json.dumps(call_id))
    if name in CLAUDE:
        text = text.replace('ndex": 1', 'ndex": 2').replace('ndex": 0', 'ndex": 1')
    answer: dict[str, Any] = json.loads(text)
    whole, stream = answer["whole"], answer["stream"]
    if name == "anthropic":
        whole["content"].insert(0, {"type": "thinking", "thinking": THOUGHT, "signature": SIGNATURE})
        events: list[tuple[str, Any]] = [
            ("start", {"content_block": {"type": "thinking", "thinking": "", "signature": ""}}),
            ("delta", {"delta": {"type": "thinking_delta", "thinking": THOUGHT}}),
            ("delta", {"delta": {"type": "signature_delta", "signature": SIGNATURE}}),
            ("stop", {}),
        ]
        stream[1:1] = [
            (f"content_block_{it}", {"type": f"content_block_{it}", "index": 0, **rest}) for it, rest in events
        ]
    elif name == "bedrock":
        signed = {"text": THOUGHT, "signature": SIGNATURE}
        whole["output"]["message"]["content"].insert(0, {"reasoningContent": {"reasoningText": signed}})
        deltas = [{"reasoningContent": {member: it}} for member, it in signed.items()]
        stream[1:1] = [("contentBlockDelta", {"contentBlockIndex": 0, "delta": delta}) for delta in deltas]
    elif name == "gemini":
        for document in (whole, stream[0][1]):
            document["candidates"][0]["content"]["parts"].insert(0, {"text": THOUGHT, "thought": True})
    elif name == "cohere":
        whole["message"]["content"].insert(0, {"type": "thinking", "thinking": THOUGHT})
        stream.insert(1, ("content-delta", {"delta": {"message": {"content": {"thinking": THOUGHT}}}}))
    elif name == "ollama":
        whole["message"]["thinking"] = stream[0][1]["message"]["thinking"] = THOUGHT
    elif name == "server":
        for message in (whole["choices"][0]["message"], stream[0][1]["choices"][0]["delta"]):
            message["reasoning_content"] = THOUGHT
    return answer


def target_of(name: str) -> dict[str, Any]:
    async def respond(call: Call) -> None:
        if name in DOWN:
            return call.respond(503, "{}")
        SERVED.append((name, call.body))
        answer = answer_of(name)
        if not (call.body.get("stream") or "stream" in call.path):
            return call.respond(200, json.dumps(answer["whole"]))
        call.begin(200, CONTENT_TYPES[answer["framing"]])
        call.chunk(b"".join(frame(answer["framing"], *event) for event in answer["stream"]))
        call.chunk(b"")

    model = ANSWERS.get(name, ANSWERS["openai"])["model"]
    if name == "mistral":
        model = {"provider": "mistral", "options": {"mistral_format": "openai"}}
    return target({**model, "name": PROVIDERS[name][0]}, serve(respond))


def turn_of_openai(route: str, model: str, messages: list[Any], *, streams: bool) -> str:
    """Adds the answer and the result of its call to the messages. Returns the names of the dropped members."""
    chat = OPENAI.with_options(base_url=f"{PROXY}/{route}/v1").chat.completions
    tool: Any = {"type": "function", "function": {"name": "weather", "parameters": SCHEMA}, "cache_control": MARK}
    arguments: dict[str, Any] = {"model": model, "messages": messages, "tools": [tool], "reasoning_effort": "high"}
    if streams:
        with chat.stream(**arguments) as stream:
            completion, headers = stream.get_final_completion(), stream._response.headers
    else:
        response = chat.with_raw_response.create(**arguments)
        completion, headers = response.parse(), response.headers
    message = completion.choices[0].message
    result = {"role": "tool", "tool_call_id": message.tool_calls[0].id, "content": "sunny", "cache_control": MARK}
    messages += [message, result]
    return str(headers.get("x-tidegate-dropped", ""))


def turn_of_anthropic(route: str, model: str, messages: list[Any], *, streams: bool) -> str:
    """As `turn_of_openai`."""
    client = ANTHROPIC.with_options(base_url=f"{PROXY}/{route}").messages
    arguments: dict[str, Any] = {"model": model, "messages": messages, "max_tokens": 8000}
    arguments["tools"] = [{"name": "weather", "input_schema": SCHEMA, "cache_control": MARK}]
    arguments["thinking"] = {"type": "enabled", "budget_tokens": 2000}
    if streams:
        with client.stream(**arguments) as stream:
            message, headers = stream.get_final_message(), stream.response.headers
    else:
        response = client.with_raw_response.create(**arguments)
        message, headers = response.parse(), response.headers
    result = {"type": "tool_result", "tool_use_id": message.content[-1].id, "content": "sunny", "cache_control": MARK}
    messages += [{"role": "assistant", "content": message.content}, {"role": "user", "content": [result]}]
    return str(headers.get("x-tidegate-dropped", ""))


def check_request(name: str, body: Any, dropped: str, earlier: list[str]) -> None:
    """`earlier`: the providers of the turns before this one."""
    CHECKS[name](body)
    text = json.dumps(body)
    assert text.count("sunny") == len(earlier) == text.count("Paris") and "tidegate:" not in text
    marks = text.count('"ttl": "1h"')
    assert marks == 1 + len(earlier) or (name not in CLAUDE and "cache_control" in dropped)
    asks = any(word in text for word in ('"reasoning_effort"', '"budget_tokens"', "thinkingBudget", "token_budget"))
    asks = asks or body.get("think")
    # Claude refuses a budget for reasoning in a series of calls that began without signed reasoning.
    is_foreign = name in CLAUDE and bool(earlier) and earlier[0] not in CLAUDE
    assert not asks and {"thinking", "reasoning_effort"} & {*dropped.split(", ")} if is_foreign else asks
    thoughts = [it for it in earlier if it not in ("openai", "mistral")]
    is_named = any(it in dropped for it in ("content.thinking", "messages.reasoning_content"))
    assert text.count(THOUGHT) == len(thoughts) or (is_named and {*earlier} != {name})
    if name in CLAUDE:
        assert text.count(SIGNATURE) == text.count(THOUGHT) == sum(it in CLAUDE for it in earlier)
    if name == "gemini":
        assert text.count(f'"{GEMINI_SIGNATURE}"') == earlier.count("gemini")


def main() -> None:
    targets = {name: target_of(name) for name in PROVIDERS}
    balancer = {"algorithm": "priority", "failover_criteria": ["http_503", "non_idempotent"]}
    for first, second in itertools.product(PROVIDERS, repeat=2):
        route, model = f"{first}-{second}", PROVIDERS[first][0]
        pair = [{**targets[first], "weight": 2}, {**targets[second], "weight": 1}]
        add_route(ADMIN, route, {"ai-proxy-advanced": {"targets": pair, "balancer": balancer}})
        for turn, streams in itertools.product((turn_of_openai, turn_of_anthropic), (False, True)):
            messages: list[Any] = [{"role": "user", "content": "Weather?"}]
            providers = [first, second, first]
            for at, expected in enumerate(providers):
                DOWN.clear()
                DOWN.update({first} - {expected})
                dropped = turn(route, model, messages, streams=streams)
                name, body = SERVED[-1]
                try:
                    assert name == expected
                    check_request(name, body, dropped, providers[:at])
                except Exception as error:
                    error.add_note(f"{route} {turn.__name__} {streams=} turn {at}, {dropped=}: {json.dumps(body)}")
                    raise
    print(json.dumps({"requests": len(SERVED)}))


main()
