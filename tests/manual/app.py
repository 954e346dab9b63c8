"""app.py PORT FILE: runs httpbin, and appends to FILE the path that the client sent and the path that arrived."""

import json
import sys
from pathlib import Path
from urllib.parse import unquote

from flask import request
from httpbin import app


def record() -> None:
    """The gateway's own calls, such as those of log plugins, have no client."""
    if sent := request.headers.get("X-Forwarded-Path"):
        with Path(sys.argv[2]).open("a") as file:
            file.write(json.dumps([unquote(sent), request.path]) + "\n")


if __name__ == "__main__":
    app.before_request(record)
    app.run(host="0.0.0.0", port=int(sys.argv[1]))
