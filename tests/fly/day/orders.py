"""The app `orders`, whose port the rollouts change. Each port has one release of it, on the host of the Machines."""

from dataclasses import dataclass, field

from kit.network import ON_THE_HOST
from kit.services.threaded import Server, Visit

GOOD_PORTS = (8090, 8091)
HANGING_PORT = 8092
REFUSING_PORT = 8093
CLOSED_PORT = 8094


@dataclass
class Rollout:
    name: str
    # The region of the first stage. The second has all regions.
    region: str
    port: int
    # A sentence for each violation during its stages, until the laws take them.
    violations: list[str] = field(default_factory=list)

    @property
    def is_good(self) -> bool:
        return self.port in GOOD_PORTS


class Orders:
    def __init__(self) -> None:
        # The port that the configuration must have.
        self.port = GOOD_PORTS[0]
        self.rollouts: list[Rollout] = []
        for port in [*GOOD_PORTS, HANGING_PORT, REFUSING_PORT]:
            Server(ON_THE_HOST, port, respond)


def respond(visit: Visit) -> None:
    _, port = visit.request.getsockname()
    if port != HANGING_PORT:
        visit.reply({"port": port}, status=400 if port == REFUSING_PORT else 200)
