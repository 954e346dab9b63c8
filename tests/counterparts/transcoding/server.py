"""The service of library.proto on grpcio, and its route in a gateway."""

import contextlib
import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import requests

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER))
messages = grpc.protos("messages.proto")

# A stream with the text "wait" stops after its first message, until a call with the text "go on" arrives.
may_go_on = threading.Semaphore(0)
# Set when the gateway has cancelled a stream with the text "endless".
was_cancelled = threading.Event()


def begin(call, context):
    sent = dict(context.invocation_metadata())
    context.set_trailing_metadata([("x-last", "end")])
    if "x-note" in sent:
        context.send_initial_metadata([("x-note", sent["x-note"]), ("x-raw-bin", b"\xff\x00")])
    if call.text == "gzip" * 100:
        context.set_compression(grpc.Compression.Gzip)


def end(call, context):
    if call.code:
        context.abort(next(code for code in grpc.StatusCode if code.value[0] == call.code), "no bök: 100%")


def echo(call, context):
    begin(call, context)
    if call.text == "go on":
        may_go_on.release()
    end(call, context)
    return call


def repeat(call, context):
    begin(call, context)
    if call.text == "endless":
        context.add_callback(was_cancelled.set)
    for number in itertools.count() if call.text == "endless" else range(call.count):
        yield messages.Call(text=call.text, count=number, page_size=call.page_size or None)
        if call.text == "wait" and number == 0:
            assert may_go_on.acquire(timeout=60), "the first message has not reached the client"
    end(call, context)


@contextlib.contextmanager
def serving(admin, route, plugin, config):
    """Runs the server behind a new route with a plugin."""
    codec = (messages.Call.FromString, messages.Call.SerializeToString)
    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(echo, *codec),
        "Repeat": grpc.unary_stream_rpc_method_handler(repeat, *codec),
    }
    server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("library.Library", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        write(admin, "/services", {"name": plugin, "url": f"grpc://127.0.0.1:{port}"})
        write(admin, f"/services/{plugin}/routes", {"name": plugin, **route})
        write(admin, f"/routes/{plugin}/plugins", {"name": plugin, "config": config})
        yield
    finally:
        server.stop(None).wait()


def write(admin, path, entity):
    response = requests.post(admin + path, json=entity, timeout=60)
    assert response.status_code == 201 and "warning" not in response.headers, (response.headers, response.text)
    return response.json()


def same(actual, expected):
    assert actual == expected, f"\n  actual: {actual!r:.2000}\nexpected: {expected!r:.2000}"
