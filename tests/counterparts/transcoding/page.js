// Calls the server with the npm packages grpc-web and google-protobuf, as the code that protoc generates does.

import { GrpcWebClientBase, MethodDescriptor, MethodType } from "./grpc-web.js";

const { BinaryReader, BinaryWriter } = globalThis.exports;

function serialize({ text = "", count = 0, code = 0 }) {
  const writer = new BinaryWriter();
  writer.writeString(1, text);
  writer.writeInt32(2, count);
  writer.writeInt32(3, code);
  return writer.getResultBuffer();
}

function deserialize(bytes) {
  const reader = new BinaryReader(bytes);
  const call = { text: "", count: 0 };
  while (reader.nextField()) {
    if (reader.getFieldNumber() === 1) call.text = reader.readString();
    else if (reader.getFieldNumber() === 2) call.count = reader.readInt32();
    else reader.skipField();
  }
  return call;
}

/** Makes a call. Resolves to all that the client has reported when it ends. */
export function call({ url, format, method, request, metadata }) {
  const path = `/library.Library/${method}`;
  const descriptor = new MethodDescriptor(path, MethodType.SERVER_STREAMING, Object, Object, serialize, deserialize);
  const client = new GrpcWebClientBase({ format });
  const seen = { messages: [], errors: [], headers: {}, trailers: {} };
  return new Promise((resolve) => {
    // The client reports the rest of a call within the same task.
    const finish = () => setTimeout(() => resolve(seen));
    const fail = (error) => {
      seen.errors.push([error.code, error.message]);
      finish();
    };
    const receive = (message) => {
      seen.messages.push(message);
      if (message.text === "wait" && message.count === 0) {
        call({ url, format, method: "Echo", request: { text: "go on" }, metadata: {} });
      }
    };
    let stream;
    if (method === "Repeat") {
      stream = client.serverStreaming(url + path, request, metadata, descriptor);
      stream.on("data", receive).on("error", fail).on("end", finish);
    } else {
      stream = client.rpcCall(url + path, request, metadata, descriptor, (error, message) => {
        if (error) return fail(error);
        receive(message);
        finish();
      });
    }
    stream.on("metadata", (headers) => (seen.headers = headers));
    stream.on("status", (status) => (seen.trailers = status.metadata));
  });
}
