"""Uploads a file with http.client, which reads the response only after it has sent the whole body.

Arguments: the URL, the file, and `length` or `chunked`. Prints the status and the body of the response as JSON.
"""

import http.client
import json
import ssl
import sys
from pathlib import Path
from urllib.parse import urlsplit


def connect(url):
    if url.scheme == "http":
        return http.client.HTTPConnection(url.netloc, timeout=120)
    # The node's certificate is self-signed.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return http.client.HTTPSConnection(url.netloc, timeout=120, context=context)


def main():
    url, path, framing = urlsplit(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
    connection = connect(url)
    with path.open("rb") as file:
        # http.client sends a file in chunks, and bytes with their length.
        connection.request("POST", url.path, body=file if framing == "chunked" else file.read())
    response = connection.getresponse()
    print(json.dumps({"status": response.status, "body": response.read().decode()}))


if __name__ == "__main__":
    main()
