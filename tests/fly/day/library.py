"""The app `library`: documents that the gateway caches. Each has a version, which a POST raises."""

import threading
from collections import Counter

from kit.network import Network
from kit.services.threaded import Server, Visit

URL = "http://library.internal:8080"
# Longer than a day of the test, so that only a purge or a write ends a stored response.
LIFETIME_S = 7200


class Library:
    def __init__(self, network: Network, region: str):
        self.versions: Counter[str] = Counter()
        self.revising = threading.Lock()
        Server(network.add_server("library.internal", region), 8080, self.respond)

    def respond(self, visit: Visit) -> None:
        version = self.revise(visit.path) if visit.command == "POST" else self.versions[visit.path]
        document = {"document": visit.path, "version": version, "reader": visit.headers["X-Consumer-Username"]}
        visit.reply(document, f"Cache-Control: max-age={LIFETIME_S}")

    def revise(self, document: str) -> int:
        """Returns the new version."""
        with self.revising:
            self.versions[document] += 1
            return self.versions[document]
