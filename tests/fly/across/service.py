"""The service behind the nodes. It answers the path `/NUMBER` after so many milliseconds.

Its one response suits all limit plugins: it has a used unit, and the body of a chat completion.
"""

import time

from kit.network import ON_THE_HOST
from kit.services.threaded import Visit

PORT = 8100
URL = f"http://{ON_THE_HOST}:{PORT}"
UNIT = "calls"
TOKENS = 100

COMPLETION = {
    "choices": [{"index": 0, "message": {"role": "assistant", "content": "Hello"}, "finish_reason": "stop"}],
    "usage": {"prompt_tokens": 10, "completion_tokens": TOKENS - 10, "total_tokens": TOKENS},
}


def respond(visit: Visit) -> None:
    time.sleep(int(visit.path.removeprefix("/")) / 1000)
    visit.reply(COMPLETION, f"X-Kong-Limit: {UNIT}=1")
