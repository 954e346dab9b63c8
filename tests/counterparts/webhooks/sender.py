"""Signs messages with the reference library of Standard Webhooks, and sends them to a URL.

Arguments: the URL and the secret. Prints for each message its status, and whether the library itself accepts it.
"""

import json
import sys
from datetime import UTC, datetime, timedelta

import requests
from standardwebhooks.webhooks import Webhook, WebhookVerificationError

BODY = '{"type":"order.paid","note":"caf\u00e9"}'.encode()


def main() -> None:
    url, secret = sys.argv[1:]
    right, other = Webhook(secret), Webhook(b"another secret")
    session = requests.Session()
    session.trust_env = False

    def send(signers: list[Webhook], signed: bytes = BODY, sent: bytes = BODY, minutes: int = 0) -> dict[str, int]:
        time = datetime.now(UTC) + timedelta(minutes=minutes)
        headers = {
            "webhook-id": "msg_1",
            "webhook-timestamp": str(int(time.timestamp())),
            "webhook-signature": " ".join(signer.sign("msg_1", time, signed) for signer in signers),
        }
        try:
            right.verify(sent, headers, json_parse=False)
            is_valid = True
        except WebhookVerificationError:
            is_valid = False
        return {"status": session.post(url, data=sent, headers=headers, timeout=60).status_code, "is_valid": is_valid}

    results = {
        "valid": send([right]),
        "rotated, new secret last": send([other, right]),
        "rotated, new secret first": send([right, other]),
        "not UTF-8": send([right], b"\xff\x00", b"\xff\x00"),
        "empty": send([right], b"", b""),
        "slightly ahead": send([right], minutes=2),
        "another secret": send([other]),
        "changed": send([right], sent=BODY + b" "),
        "old": send([right], minutes=-10),
        "a year ahead": send([right], minutes=365 * 24 * 60),
    }
    print(json.dumps(results))


main()
