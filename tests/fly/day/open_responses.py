"""Keeps quiet responses of several media types open on each node, for as long as it runs. Also their service."""

import asyncio
import socket
import time
from concurrent.futures import Future

from kit.customers import key_of
from kit.fly.machines import Machine
from kit.load.client import Client, from_address
from kit.load.exchange import Request
from kit.load.pace import in_background
from kit.network import ON_THE_HOST
from kit.services.bulk import Service

from day.configuration import CROWD, FEEDS_PORT

# A third of a service's default `read_timeout`.
LINE_INTERVAL_S = 20
# The CPU quota of a Machine suffices for this rate.
OPENED_PER_S = 200
REOPEN_S = 5
# The number of the first client address, beyond those of all other traffic.
FIRST_ADDRESS = 1 << 23


class OpenResponses:
    def __init__(self, count: int, failures: list[str], outlast_drain: bool):
        """`failures` gets a sentence for each cut response. With `outlast_drain`, clients stay on a stopping node."""
        self.count = count
        self.failures = failures
        self.outlast_drain = outlast_drain
        self.service = Service()
        self.listening: dict[Machine, Future[None]] = {}
        in_background(self.serve(socket.create_server((ON_THE_HOST, FEEDS_PORT))))

    def begin(self, machine: Machine) -> None:
        """Opens the responses in the background."""
        self.listening[machine] = in_background(self.listen_all(machine))

    def excuse(self, machine: Machine) -> None:
        """Allows a node to cut its responses, because it is about to stop."""
        self.listening.pop(machine).cancel()

    def missing(self) -> int:
        """Returns how many fewer responses the service has open than the running nodes should have."""
        return max(0, self.count * len(self.listening) - len(self.service.held))

    async def serve(self, listener: socket.socket) -> None:
        await self.service.serve(listener)
        while True:
            await asyncio.sleep(LINE_INTERVAL_S)
            self.service.send_lines()

    async def listen_all(self, machine: Machine) -> None:
        client = Client(machine.ipv4, keeps_alive=False)
        try:
            await asyncio.gather(*(self.listen(client, machine, number) for number in range(self.count)))
        finally:
            if not self.outlast_drain:
                client.close()

    async def listen(self, client: Client, machine: Machine, number: int) -> None:
        request = Request(f"/feeds/quiet/{number}", (("apikey", key_of(CROWD)), from_address(FIRST_ADDRESS + number)))
        await asyncio.sleep(number / OPENED_PER_S)
        while True:
            outcome = await client.send(request)
            ended_at = time.strftime("%X", time.gmtime())
            self.failures.append(f"the open response {request.path} at {machine} ended at {ended_at}: {outcome}")
            await asyncio.sleep(REOPEN_S)
