"""Checks the body of a request against the provider's own model of it, and against the rules that its documents add."""

import collections.abc
import functools
import re
import types
import typing
from typing import Any

import anthropic.types.message_create_params
import botocore.session
import cohere.base_client
import cohere.v2.client
import ollama._types
import openai.types.chat.completion_create_params
import pydantic
import typing_extensions
from google.genai import types as gemini
from mistralai.client.models import ChatCompletionRequest

CONVERSE = botocore.session.get_session().get_service_model("bedrock-runtime").operation_model("Converse").input_shape


def has_type(value: Any, kind: Any) -> bool:
    """Whether JSON fits a type of the libraries of OpenAI and Anthropic. Unknown members do not."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if typing_extensions.is_typeddict(kind):
        members = typing_extensions.get_type_hints(kind, include_extras=True)
        required = {name for name, it in members.items() if typing.get_origin(it) is typing.Required}
        if not isinstance(value, dict):
            return False
        # The libraries themselves send an answer back with `index` and with members that are null.
        given = {name: it for name, it in value.items() if it is not None and name != "index"}
        is_complete = required <= given.keys() <= members.keys()
        return is_complete and all(has_type(it, members[name]) for name, it in given.items())
    if origin in (typing.Required, typing.Annotated):
        return has_type(value, arguments[0])
    if origin in (typing.Union, types.UnionType):
        return any(has_type(value, it) for it in arguments)
    if origin is typing.Literal:
        return value in arguments
    if origin is dict:
        return isinstance(value, dict)
    if origin is not None:
        assert origin in (list, collections.abc.Iterable, collections.abc.Sequence) or "Sequence" in str(origin), kind
        return isinstance(value, list) and all(has_type(it, arguments[0]) for it in value)
    return isinstance(value, (int, float) if kind is float else kind)


def check_shape(value: Any, shape: Any) -> None:
    """Checks JSON against a shape of botocore, also for what its own validator leaves to the service."""
    rules = shape.metadata
    if shape.type_name == "structure" and not shape.is_document_type:
        assert set(rules.get("required", [])) - {"modelId"} <= value.keys() <= shape.members.keys(), (shape, value)
        assert len(value) == 1 or not shape.is_tagged_union, (shape, value)
        for name, member in value.items():
            check_shape(member, shape.members[name])
    elif shape.type_name != "structure":
        size = len(value) if isinstance(value, (str, list, dict)) else value
        assert rules.get("min", size) <= size <= rules.get("max", size), (shape, value)
        assert value in rules.get("enum", [value]), (shape, value)
        assert "pattern" not in rules or re.fullmatch(rules["pattern"], value), (shape, value)
        for element in value if shape.type_name == "list" else []:
            check_shape(element, shape.member)


def check_model(value: Any, kind: Any) -> None:
    """Checks JSON against a type of pydantic, which must know each member."""

    def check_known(given: Any, parsed: Any) -> None:
        if isinstance(parsed, pydantic.BaseModel):
            names = {field.alias or name: name for name, field in type(parsed).model_fields.items()}
            assert given.keys() <= names.keys(), (type(parsed), given)
            for name, member in given.items():
                check_known(member, getattr(parsed, names[name]))
        elif isinstance(parsed, list):
            for element, parsed_element in zip(given, parsed, strict=True):
                check_known(element, parsed_element)

    check_known(value, pydantic.TypeAdapter(kind).validate_python(value))


def check_ids(calls: list[str], results: list[str], pattern: str) -> None:
    assert sorted(calls) == sorted(set(results)) and all(re.fullmatch(pattern, it) for it in calls), (calls, results)


def check_openai(body: Any) -> None:
    assert has_type(body, openai.types.chat.completion_create_params.CompletionCreateParams)
    assert all(len(message.get("tool_call_id", "")) <= 40 for message in body["messages"])


def check_server(body: Any) -> None:
    """Such a server has no model of its own, and ignores most members of others."""
    calls = {call["id"] for message in body["messages"] for call in message.get("tool_calls") or []}
    assert calls == {message["tool_call_id"] for message in body["messages"] if message["role"] == "tool"}
    assert not any("thinking_blocks" in message for message in body["messages"])


def check_mistral(body: Any) -> None:
    check_model(body, ChatCompletionRequest)
    calls = [call["id"] for message in body["messages"] for call in message.get("tool_calls") or []]
    check_ids(calls, [it["tool_call_id"] for it in body["messages"] if it["role"] == "tool"], "[a-zA-Z0-9]{9}")
    assert "tool user" not in " ".join(message["role"] for message in body["messages"])


def check_anthropic(body: Any) -> None:
    # The library no longer lists these, which the older models take.
    typed = {name: it for name, it in body.items() if name not in ("temperature", "top_p", "top_k")}
    assert has_type(typed, anthropic.types.message_create_params.MessageCreateParams)
    blocks = [block for it in body["messages"] if isinstance(it["content"], list) for block in it["content"]]
    calls = [block["id"] for block in blocks if block["type"] == "tool_use"]
    check_ids(calls, [block["tool_use_id"] for block in blocks if block["type"] == "tool_result"], "[a-zA-Z0-9_-]+")
    assert body.get("thinking", {}).get("budget_tokens", 0) < body["max_tokens"]


def check_bedrock(body: Any) -> None:
    check_shape(body, CONVERSE)
    roles = [message["role"] for message in body["messages"]]
    assert roles == (["user", "assistant"] * len(roles))[: len(roles)]
    blocks = [block for message in body["messages"] for block in message["content"]]
    calls, results = ([it[kind]["toolUseId"] for it in blocks if kind in it] for kind in ("toolUse", "toolResult"))
    check_ids(calls, results, "[a-zA-Z0-9_-]+")
    names = [block["document"]["name"] for block in blocks if "document" in block]
    assert len(names) == len(set(names)) and ("toolConfig" in body or not calls)
    for kinds in ({kind for block in message["content"] for kind in block} for message in body["messages"]):
        assert kinds and ("text" in kinds or "document" not in kinds)


def check_gemini(body: Any) -> None:
    kinds = {
        "contents": list[gemini.Content],
        "systemInstruction": gemini.Content,
        "tools": list[gemini.Tool],
        "toolConfig": gemini.ToolConfig,
        "generationConfig": gemini.GenerationConfig,
    }
    for name, member in body.items():
        check_model(member, kinds[name])


@functools.cache
def cohere_types(method: Any) -> dict[str, Any]:
    """Returns the types of the arguments. The library imports them only on demand."""
    names = {word for it in method.__annotations__.values() for word in re.findall(r"\w+", str(it))}
    return typing.get_type_hints(method, localns={it: getattr(cohere, it) for it in names if it in cohere.__all__})


def check_cohere(body: Any) -> None:
    chat = cohere.v2.client.V2Client.chat if "messages" in body else cohere.base_client.BaseCohere.chat
    for name in body.keys() - {"stream"}:
        check_model(body[name], cohere_types(chat)[name])


def check_ollama(body: Any) -> None:
    check_model(body["messages"], list[ollama.Message] if "images" not in str(body) else list[Any])
    check_model(body["options"], ollama.Options)
    check_model({**body, "messages": [], "tools": []}, ollama._types.ChatRequest)


CHECKS = {
    "openai": check_openai,
    "server": check_server,
    "mistral": check_mistral,
    "anthropic": check_anthropic,
    "bedrock": check_bedrock,
    "gemini": check_gemini,
    "cohere": check_cohere,
    "ollama": check_ollama,
}
