"""The app `shop`, with a Machine in each region. As with LiteFS, only the primary stores writes."""

import json
import threading

from kit.network import Network
from kit.resolver import Instance
from kit.services.threaded import Server, Visit

PRIMARY = "iad"
PORT = 8080


def machine_id(region: str) -> str:
    return f"e2865641{region.encode().hex()}"


class ShopMachine:
    def __init__(self, network: Network, number: int, region: str):
        self.network, self.region, self.address = network, region, f"fdaa:0:1:a7b:5a0{number}::2"
        self.rows: list[int] = []
        # The values of the header Request-Number.
        self.received: set[str | None] = set()
        # While this is cleared, the app hangs: it accepts requests, and responds to none.
        self.responsive = threading.Event()
        self.responsive.set()
        network.add_address(self.address, region)
        self.start()

    def start(self) -> None:
        self.server = Server(self.address, PORT, self.respond)
        self.network.silence(self.address, False)
        self.network.resolver.instances[self.address] = Instance("shop", machine_id(self.region), self.region)

    def stop(self) -> None:
        """Ends the process. A stopped Machine leaves DNS, and its address answers nothing."""
        self.server.close()
        del self.network.resolver.instances[self.address]
        self.network.silence(self.address, True)

    def respond(self, visit: Visit) -> None:
        is_write = visit.command == "POST"
        if is_write and self.region == PRIMARY:
            self.rows.append(json.loads(visit.body))
        self.received.add(visit.headers["Request-Number"])

        self.responsive.wait()
        if is_write and self.region != PRIMARY:
            visit.reply(b"", f"fly-replay: instance={machine_id(PRIMARY)};timeout=10s")
        else:
            visit.reply({"region": self.region, "source": visit.headers["fly-replay-src"]})
