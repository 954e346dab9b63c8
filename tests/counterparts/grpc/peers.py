"""A server and clients of grpcio. Messages are plain bytes.

serve CERTIFICATE KEY      prints its ports; at the end of its input, stops gracefully amid the calls of `load`
calls ADDRESS [AUTHORITY]  prints what a client observes in each case
load ADDRESS               calls until the end of its input; prints the numbers of calls by server or error
call ADDRESS METHOD TEXT [NAME VALUE]...  prints the result of one unary call
outcomes ADDRESS CASE...   prints the status and the message of a call for each value of the header x-case
prices ADDRESS METHOD:STATUS...  prints the status and the names of the trailers of each call
secure ADDRESS AUTHORITY   prints the result of one unary call by TLS
"""

import asyncio
import collections
import json
import os
import sys
from pathlib import Path

import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", 8 << 20),
    ("grpc.max_metadata_size", 32 << 10),
    ("grpc.server.max_pending_requests", 4000),
]
PARALLEL = 1000
# Number of calls that `load` makes at once.
CALLERS = 32
# Maximum time in seconds for a call that must succeed.
LIMIT = 120


class Service:
    def __init__(self):
        self.health = health.aio.HealthServicer()
        self.ended = collections.defaultdict(asyncio.Event)
        self.held = None

    async def echo(self, request, context):
        own = [(name, value) for name, value in context.invocation_metadata() if name.startswith("x-own")]
        await context.send_initial_metadata(own)
        context.set_trailing_metadata(own)
        return request

    async def metadata(self, request, context):
        return json.dumps(dict(context.invocation_metadata())).encode()

    async def name(self, request, context):
        await asyncio.sleep(0.005)
        if self.held is not None:
            release = asyncio.Event()
            self.held.put_nowait(release)
            await release.wait()
        return str(os.getpid()).encode()

    async def gather_callers(self):
        """Returns when each caller of `load` has a call in progress here, so that no call is on its way.

        The calls continue when the event loop next runs.
        """
        self.held = asyncio.Queue()
        releases = [await self.held.get() for _ in range(CALLERS)]
        self.held = None
        for release in releases:
            release.set()

    async def fail(self, request, context):
        await context.abort(grpc.StatusCode[request.decode()], "no \u00e4 100%", (("x-own", "why"),))

    async def priced(self, request, context):
        await context.send_initial_metadata([])
        context.set_trailing_metadata([("x-cost", "50"), ("x-own", "kept")])
        context.set_code(grpc.StatusCode[request.decode()])
        return b"done"

    async def remaining(self, request, context):
        return str(context.time_remaining()).encode()

    async def set_health(self, request, context):
        await self.health.set("test.Peer", health_pb2.HealthCheckResponse.ServingStatus.Value(request.decode()))
        return b""

    async def sum(self, requests, context):
        return str(sum([len(request) async for request in requests])).encode()

    async def count(self, request, context):
        for number in range(int(request)):
            yield str(number).encode()

    async def fail_late(self, request, context):
        yield b"first"
        await context.abort(grpc.StatusCode[request.decode()], "late")

    async def hang(self, request, context):
        context.add_done_callback(lambda _: self.ended[request].set())
        yield b"hanging"
        await asyncio.sleep(LIMIT)

    async def await_end(self, request, context):
        await self.ended[request].wait()
        del self.ended[request]
        return b"ended"

    async def silent(self, request, context):
        await asyncio.sleep(LIMIT)

    async def chat(self, requests, context):
        async for request in requests:
            yield request

    def handler(self):
        kinds = {
            grpc.unary_unary_rpc_method_handler: "echo metadata name fail priced remaining set_health await_end silent",
            grpc.stream_unary_rpc_method_handler: "sum",
            grpc.unary_stream_rpc_method_handler: "count fail_late hang",
            grpc.stream_stream_rpc_method_handler: "chat",
        }
        methods = {name: kind(getattr(self, name)) for kind, names in kinds.items() for name in names.split()}
        return grpc.method_handlers_generic_handler("test.Peer", methods)


async def serve(certificate, key):
    service = Service()
    server = grpc.aio.server(handlers=[service.handler()], options=OPTIONS)
    health_pb2_grpc.add_HealthServicer_to_server(service.health, server)
    await service.set_health(b"SERVING", None)
    credentials = grpc.ssl_server_credentials([(Path(key).read_bytes(), Path(certificate).read_bytes())])
    ports = {
        "grpc": server.add_insecure_port("127.0.0.1:0"),
        "grpcs": server.add_secure_port("127.0.0.1:0", credentials),
    }
    await server.start()
    print(json.dumps(ports), flush=True)
    await asyncio.to_thread(sys.stdin.read)
    # grpcio may accept a call that arrives at the moment of its stop, and never answer it.
    async with asyncio.timeout(LIMIT):
        await service.gather_callers()
    await server.stop(LIMIT)


async def outcome(awaitable):
    """Returns the result of a call, or its status with the details."""
    try:
        return await awaitable
    except grpc.aio.AioRpcError as error:
        return [error.code().name, error.details()]


class Cases:
    def __init__(self, channel):
        self.channel = channel

    def start(self, form, method, *request, timeout=LIMIT, **options):
        return getattr(self.channel, form)(f"/test.Peer/{method}")(*request, timeout=timeout, **options)

    def unary(self, method, request=b"", **options):
        return self.start("unary_unary", method, request, **options)

    async def echoes_metadata(self, metadata):
        call = self.unary("echo", metadata=metadata)
        await call
        received = [await call.initial_metadata(), await call.trailing_metadata()]
        return [[pair for pair in fields if pair[0].startswith("x-own")] == metadata for fields in received]

    async def case_unary(self):
        return [(await self.unary("echo", request)).decode() for request in (b"hello", b"")]

    async def case_client_streaming(self):
        return [int(await self.start("stream_unary", "sum", iter([b"ab"] * count))) for count in (0, 3000)]

    async def case_server_streaming(self):
        return [int(number) async for number in self.start("unary_stream", "count", b"3000")] == list(range(3000))

    async def case_bidirectional(self):
        call, answers = self.start("stream_stream", "chat"), []
        for word in (b"one", b"two", b"three"):
            await call.write(word)
            answers.append((await call.read()).decode())
        await call.done_writing()
        return [*answers, await call.read() is grpc.aio.EOF, (await call.code()).name]

    async def case_large_messages(self):
        message = os.urandom(4 << 20)
        streamed = [answer == message async for answer in self.start("stream_stream", "chat", iter([message] * 2))]
        return [await self.unary("echo", message) == message, *streamed]

    async def case_parallel_streams(self):
        """All streams are open at once: none ends before each has got an answer."""
        calls = [self.start("stream_stream", "chat", metadata=[("x-own", "t" * 2000)]) for _ in range(PARALLEL)]
        await asyncio.gather(*(call.write(str(number).encode()) for number, call in enumerate(calls)))
        answers = await asyncio.gather(*(call.read() for call in calls))
        await asyncio.gather(*(call.done_writing() for call in calls))
        codes = await asyncio.gather(*(call.code() for call in calls))
        return sum(int(answers[at]) == at and codes[at] == grpc.StatusCode.OK for at in range(PARALLEL))

    async def case_binary_metadata(self):
        return await self.echoes_metadata([("x-own-bin", bytes(range(256))), ("x-own-bin", b"\0")])

    async def case_large_metadata(self):
        many = [(f"x-own-{number}", "v" * 128) for number in range(64)]
        lists = [[("x-own", "v" * 8192)], [("x-own-bin", os.urandom(8192))], many]
        return [await self.echoes_metadata(metadata) for metadata in lists]

    async def case_trailers_only(self):
        call = self.unary("fail", b"NOT_FOUND")
        failed = [*await outcome(call), (await call.trailing_metadata())["x-own"]]
        return [failed, (await outcome(self.unary("missing")))[0]]

    async def case_server_cancels(self):
        call = self.start("unary_stream", "fail_late", b"CANCELLED")
        return [(await call.read()).decode(), await outcome(call.read())]

    async def case_client_cancels(self):
        call = self.start("unary_stream", "hang", b"cancelled")
        await call.read()
        call.cancel()
        return (await self.unary("await_end", b"cancelled")).decode()

    async def case_deadlines(self):
        remaining = float(await self.unary("remaining", timeout=1000))
        return [1000 - LIMIT < remaining < 1010, (await outcome(self.unary("silent", timeout=0.2)))[0]]


def open_channel(address, authority=None):
    if authority is None:
        return grpc.aio.insecure_channel(address, OPTIONS)
    credentials = grpc.ssl_channel_credentials(Path(authority).read_bytes())
    return grpc.aio.secure_channel(address, credentials, [*OPTIONS, ("grpc.ssl_target_name_override", "localhost")])


async def calls(address, authority=None):
    async with open_channel(address, authority) as channel:
        cases = Cases(channel)
        names = [name for name in vars(Cases) if name.startswith("case_")]
        print(json.dumps({name.removeprefix("case_"): await outcome(getattr(cases, name)()) for name in names}))


async def load(address):
    counts = collections.Counter()
    stopped = asyncio.ensure_future(asyncio.to_thread(sys.stdin.read))

    async def caller(cases):
        while not stopped.done():
            result = await outcome(cases.unary("name"))
            counts[result.decode() if isinstance(result, bytes) else str(result)] += 1

    async with open_channel(address) as channel:
        await asyncio.gather(*(caller(Cases(channel)) for _ in range(CALLERS)))
    print(json.dumps(counts))


async def call(address, method, text, *metadata):
    async with open_channel(address) as channel:
        pairs = list(zip(metadata[::2], metadata[1::2], strict=True))
        result = await outcome(Cases(channel).unary(method, text.encode(), metadata=pairs))
        print(json.dumps(result.decode() if isinstance(result, bytes) else result))


async def outcomes(address: str, *names: str) -> None:
    async with open_channel(address) as channel:
        started = {name: Cases(channel).unary("echo", b"hi", metadata=[("x-case", name)]) for name in names}
        codes = {name: (await call.code()).value[0] for name, call in started.items()}
        print(json.dumps({name: [code, await started[name].details()] for name, code in codes.items()}))


async def prices(address: str, *cases: str) -> None:
    async with open_channel(address) as channel:
        results = []
        for case in cases:
            method, status = case.split(":")
            started = Cases(channel).unary(method, status.encode())
            results.append([(await started.code()).name, [name for name, _ in await started.trailing_metadata()]])
        print(json.dumps(results))


async def secure(address: str, authority: str) -> None:
    async with open_channel(address, authority) as channel:
        print(json.dumps((await Cases(channel).unary("echo", b"secure")).decode()))


if __name__ == "__main__":
    commands = {command.__name__: command for command in [serve, calls, load, call, outcomes, prices, secure]}
    asyncio.run(commands[sys.argv[1]](*sys.argv[2:]))
