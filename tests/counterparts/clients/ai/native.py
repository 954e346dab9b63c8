"""Calls Bedrock and Gemini with their own libraries, and checks fitted requests by the models in those libraries.
Arguments: ADMIN_URL PROXY_URL
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import botocore.exceptions
import botocore.session
import openai
from google.genai import Client, errors
from provider import Call, add_route, serve, target
from request_models import CHECKS

ADMIN, PROXY = sys.argv[1:]
ANSWERS = json.loads((Path(__file__).parents[4] / "crates/ai/src/tests/answers.json").read_text())
MODELS = {"bedrock": "us.anthropic.claude-sonnet-4-5-20250929-v1:0", "gemini": "gemini-3-pro-preview"}
ARGUMENTS = [{"iccid": 89014103211118510720}, {"iccid": 89014103211118510721}]
SERVED: list[Call] = []


async def respond(call: Call) -> None:
    """Calls the first tool twice, if the request has tools."""
    SERVED.append(call)
    answer: Any
    if "count" in call.path:
        answer = {"inputTokens": 7, "totalTokens": 7}
    elif "tools" in call.body:
        name = call.body["tools"][0]["functionDeclarations"][0]["name"]
        parts = [{"functionCall": {"id": f"t{at}", "name": name, "args": it}} for at, it in enumerate(ARGUMENTS)]
        answer = {"candidates": [{"content": {"parts": parts}, "finishReason": "STOP"}]}
    elif "toolConfig" in call.body:
        name = call.body["toolConfig"]["tools"][0]["toolSpec"]["name"]
        parts = [{"toolUse": {"toolUseId": f"t{at}", "name": name, "input": it}} for at, it in enumerate(ARGUMENTS)]
        answer = {"output": {"message": {"content": parts}}, "stopReason": "tool_use"}
    else:
        answer = ANSWERS["gemini" if "contents" in call.body else "bedrock"]["whole"]
    call.respond(200, json.dumps(answer))


def refusal(call: Callable[[], object]) -> str:
    try:
        call()
    except (botocore.exceptions.ClientError, errors.ClientError) as error:
        return str(error)
    raise AssertionError(f"the request was sent to {SERVED[-1].path}")


def check_botocore() -> None:
    keys = {"aws_access_key_id": "unused", "aws_secret_access_key": "unused"}
    session = botocore.session.get_session()
    client = session.create_client("bedrock-runtime", "us-east-1", endpoint_url=f"{PROXY}/bedrock-bedrock", **keys)
    model = MODELS["bedrock"]
    chat = {"messages": [{"role": "user", "content": [{"text": "Hi"}]}]}

    assert client.converse(modelId=model, **chat)["stopReason"] == "tool_use"
    assert client.count_tokens(modelId=model, input={"converse": chat})["inputTokens"] == 7
    assert SERVED[-1].path == f"/model/{model.replace(':', '%3A')}/count-tokens"
    assert SERVED[-1].body == {"input": {"converse": chat}}
    assert "'invoke'" in refusal(lambda: client.invoke_model(modelId=model, body=json.dumps(chat)))
    streamed = refusal(lambda: client.invoke_model_with_response_stream(modelId=model, body=json.dumps(chat)))
    assert "'invoke-with-response-stream'" in streamed


def check_genai() -> None:
    client = Client(vertexai=False, api_key="unused", http_options={"base_url": f"{PROXY}/gemini-gemini"})
    model = MODELS["gemini"]

    assert client.models.generate_content(model=model, contents="Hi").function_calls
    assert client.models.count_tokens(model=model, contents="Hi").total_tokens == 7
    assert SERVED[-1].path == f"/v1beta/models/{model}:countTokens"
    assert "'batchEmbedContents'" in refusal(lambda: client.models.embed_content(model=model, contents="Hi"))


def answer_in_reverse(provider: str) -> Any:
    """Returns the request that the provider gets with the results of two calls of a tool with a long name."""
    client = openai.OpenAI(base_url=f"{PROXY}/{provider}-openai/v1", api_key="unused", max_retries=0, timeout=30)
    name = "n" * 75
    messages: list[Any] = [{"role": "user", "content": "Hi"}]
    request: dict[str, Any] = {"model": MODELS[provider], "messages": messages}
    request["tools"] = [{"type": "function", "function": {"name": name}}]

    message = client.chat.completions.create(**request).choices[0].message
    calls = message.tool_calls
    assert [(it.function.name, json.loads(it.function.arguments)) for it in calls] == [(name, it) for it in ARGUMENTS]

    messages.append(message)
    messages += [{"role": "tool", "tool_call_id": it.id, "content": it.function.arguments} for it in reversed(calls)]
    client.chat.completions.create(**request)
    CHECKS[provider](SERVED[-1].body)
    return SERVED[-1].body


def main() -> None:
    url = serve(respond)
    for provider, name in MODELS.items():
        config = target({**ANSWERS[provider]["model"], "name": name}, url)
        for llm_format in (provider, "openai"):
            add_route(ADMIN, f"{provider}-{llm_format}", {"ai-proxy": {**config, "llm_format": llm_format}})

    check_botocore()
    check_genai()
    assert [it["toolUse"]["input"] for it in answer_in_reverse("bedrock")["messages"][1]["content"]] == ARGUMENTS
    results = [part["functionResponse"] for part in answer_in_reverse("gemini")["contents"][2]["parts"]]
    assert [(it["id"], it["response"]) for it in results] == [("t0", ARGUMENTS[0]), ("t1", ARGUMENTS[1])]
    print(json.dumps({"requests": len(SERVED)}))


main()
