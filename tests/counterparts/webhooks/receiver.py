"""Verifies a received message with the reference library of Standard Webhooks.

Arguments: the secret, the headers as JSON, and the body. Prints the payload, or fails.
"""

import json
import sys

from standardwebhooks.webhooks import Webhook


def main() -> None:
    secret, headers, body = sys.argv[1:]
    print(json.dumps(Webhook(secret).verify(body, json.loads(headers))))


main()
