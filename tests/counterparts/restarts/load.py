"""Sends requests with curl and grpcio until its standard input ends, and prints the errors and the longest request.

Arguments: the addresses of the Admin API and of the proxy for HTTP/1.1, TLS and gRPC, and the number of customers.
"""

import json
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import requests

admin, http1, tls, http2 = sys.argv[1:5]
customers = int(sys.argv[5])
RATE = 100
is_over = threading.Event()


def serve_grpc():
    echo = grpc.unary_unary_rpc_method_handler(lambda message, _: message)
    server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("shop.Shop", {"Echo": echo})])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    for path, entity in [
        ("/services", {"name": "grpc", "url": f"grpc://127.0.0.1:{port}"}),
        ("/services/grpc/routes", {"protocols": ["grpc"], "paths": ["/shop.Shop/"]}),
    ]:
        requests.post(f"http://{admin}{path}", json=entity, timeout=60).raise_for_status()
    return server


def by_curl(url, *options):
    """Yields the error and the time of each request. One run of curl keeps its connection for a hundred requests."""
    while not is_over.is_set():
        first = random.randrange(customers - 99)
        form = "%{stderr}%{http_code} %{time_total} %{errormsg}\n"
        command = ["curl", "-s", "--noproxy", "*", "--rate", f"{RATE}/s", "-w", form, *options]
        urls = f"{url}?apikey=key-[{first}-{first + 99}]"
        for line in subprocess.run([*command, urls], capture_output=True, text=True, check=False).stderr.splitlines():
            status, seconds, message = line.split(" ", 2)
            yield None if status == "200" else f"{status} {message}", float(seconds)


def by_grpc():
    with grpc.insecure_channel(http2, [("grpc.enable_http_proxy", 0)]) as channel:
        echo = channel.unary_unary("/shop.Shop/Echo")
        while not is_over.wait(1 / RATE):
            began = time.monotonic()
            error = None
            try:
                echo(b"x", timeout=60, metadata=[("apikey", f"key-{random.randrange(customers)}")])
            except grpc.RpcError as failure:
                error = f"{failure.code().name} {failure.details()}"
            yield error, time.monotonic() - began


def summary(outcomes):
    errors, times = zip(*outcomes, strict=True)
    return {"requests": len(times), "errors": [it for it in errors if it], "longest_s": round(max(times), 3)}


server = serve_grpc()
clients = {
    "HTTP/1.1": by_curl(f"http://{http1}/api"),
    "HTTP/1.1, strict": by_curl(f"http://{http1}/strict"),
    "HTTP/2": by_curl(f"https://{tls}/api", "--http2", "--insecure"),
    "gRPC": by_grpc(),
}
with ThreadPoolExecutor(len(clients)) as threads:
    summaries = {name: threads.submit(summary, outcomes) for name, outcomes in clients.items()}
    print("running", flush=True)
    sys.stdin.read()
    is_over.set()
    print(json.dumps({name: future.result() for name, future in summaries.items()}))
server.stop(None).wait()
