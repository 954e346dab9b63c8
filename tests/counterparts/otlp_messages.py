"""Decodes and encodes OTLP messages with opentelemetry-proto. Prints JSON.

decode traces|logs HEX             prints an export request
partial traces|logs COUNT MESSAGE  prints the bytes of a response with partial_success
"""

import json
import sys

from google.protobuf.json_format import MessageToDict  # type: ignore[import-untyped]
from opentelemetry.proto.collector.logs.v1 import logs_service_pb2 as logs
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as traces


def decode(signal: str, body: bytes) -> object:
    request = traces.ExportTraceServiceRequest() if signal == "traces" else logs.ExportLogsServiceRequest()
    request.ParseFromString(body)
    size = request.ByteSize()
    request.DiscardUnknownFields()
    if request.ByteSize() != size:
        sys.exit("the request has fields that the protocol does not define")
    return MessageToDict(request)


def partial(signal: str, count: int, message: str) -> bytes:
    if signal == "traces":
        spans = traces.ExportTracePartialSuccess(rejected_spans=count, error_message=message)
        return bytes(traces.ExportTraceServiceResponse(partial_success=spans).SerializeToString())
    records = logs.ExportLogsPartialSuccess(rejected_log_records=count, error_message=message)
    return bytes(logs.ExportLogsServiceResponse(partial_success=records).SerializeToString())


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["decode", signal, body]:
            print(json.dumps(decode(signal, bytes.fromhex(body))))
        case ["partial", signal, count, message]:
            print(json.dumps(list(partial(signal, int(count), message))))
        case _:
            sys.exit(__doc__)
