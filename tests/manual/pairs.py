"""pairs.py PROGRAM [PAGE PAGE...]: applies each pair of recipes on access and limits to one service, in both orders.

The first page is typed up to its first request to the proxy, then the whole second page, then the rest of the first. So
the two orders judge each page beside the first and the last state of the other. Every step must print what its page
shows, except for warnings, which describe the whole configuration. These rules let two pages share a gateway:

- The first service of each page is the same service. Consumers and keys that both pages name are different ones.
- If both create the same entity, such as a route or a plugin that cannot have labels, they share it. It has the fields
  of the page whose turn it is. They share no plugin that can have labels. Any other refused write fails the pair.
- Until a page adds a plugin that cannot have labels, as logins cannot, its requests carry the API key of a visitor.
- Each turn begins in a new hour, so that the requests of one page use up no limit of the other.
- A plugin of the other page may refuse a request, with a 4xx status or one that the other page shows. That request is
  unjudged. It may be missing from counts, so from then on the page is judged only by the statuses that it shows.

PROGRAM must be a debug build, because other builds have no clock that a test can move.
"""

import itertools
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from examples import APP, APP_PORT, DOCS, INSIDE, in_namespaces, starts_gateway
from kit.calls import Endpoint, Response
from kit.manual import Step, steps_of
from kit.processes import Process, run, wait_until
from terminal import Answer, FormPost, Outcome, Terminal

# The heading in docs/README.md below which the recipes are listed.
SECTION = "### Access and limits"
PROXY_PORT = 8000
ADMIN = Endpoint("127.0.0.1", 8001)
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
VISITOR = "visitor-of-all-pages"
# What pages create, in an order in which it can be deleted. Credentials go with their consumers.
KINDS = ("plugins", "blocks", "routes", "services", "consumer_groups", "consumers")
HOUR_S = 3600
WORKERS_MAX = 4

FIRST_SERVICE = re.compile(r"/services -d name=([\w-]+)")
CLIENT_NAME = re.compile(r"-d (?:username|key)=([\w-]+)")
SHOWN_STATUS = re.compile(r"(?:HTTP/\S+ )?(\d{3})(?: [A-Za-z ]+)?")

JUDGED = "as shown"
BY_STATUS = "by status only"
UNJUDGED = "refused by the other page"


class Mismatch(Exception):
    """A step has another result than its page shows."""


class Clock:
    """The clock of a debug build is ahead by as many milliseconds as a file has bytes."""

    def __init__(self, file: Path) -> None:
        self.file = file
        file.touch()

    def advance(self, seconds: float) -> None:
        os.truncate(self.file, self.file.stat().st_size + int(seconds * 1000) + 1)

    def next_hour(self) -> None:
        now = time.time() + self.file.stat().st_size / 1000
        self.advance(HOUR_S - now % HOUR_S)


def admin(method: str, path: str, body: object = None) -> Any:
    response = ADMIN.call(method, path, None, body)
    assert response.status < 300, f"{method} {path}: {response}"
    return response.body


def plugin_ids() -> set[str]:
    return {plugin["id"] for plugin in admin("GET", "/plugins")["data"]}


def can_have_labels(name: str) -> bool:
    return ADMIN.get(f"/schemas/plugins/{name.partition('.')[0]}.label").status == 200


def refusing_plugin(answer: Answer) -> str | None:
    """Returns the id of the plugin instance that has refused a request."""
    if answer.status < 400 or answer.is_from_app:
        return None
    found: list[dict[str, Any]] = []

    def is_recorded() -> bool:
        found.extend(admin("GET", f"/cluster/failures?request_id={answer.request_id}")["data"])
        return bool(found)

    wait_until(is_recorded, f"the gateway lists the refusal {answer}", interval_s=0.005)
    return found[0].get("plugin_id")


def shown_statuses(step: Step) -> list[int]:
    return [int(found[1]) for found in map(SHOWN_STATUS.fullmatch, step.shown) if found]


class Reader:
    """Follows one page of a pair."""

    def __init__(self, page: Path, text: str, terminal: Terminal, clock: Clock) -> None:
        self.page = page
        self.terminal = terminal
        self.clock = clock
        self.steps = [
            Step(step.command, [line for line in step.shown if not line.startswith("Warning:")])
            for step in steps_of(text)
        ]
        assert not any(map(starts_gateway, self.steps)), f"{page} starts a gateway, so it can share none"
        self.statuses = {status for step in self.steps for status in shown_statuses(step)}

        # The ids of the plugin instances that this page has written.
        self.plugins: set[str] = set()
        # The entities that this page has created and that another page could share.
        self.created: dict[FormPost, dict[str, Any]] = {}
        # The entities that this page shares, by their paths, as the other page had them.
        self.shared: dict[str, object] = {}
        self.has_login = False
        # The number of requests with each kind of verdict.
        self.verdicts: Counter[str] = Counter()

    def setup_length(self) -> int:
        return next(number for number, step in enumerate(self.steps) if f":{PROXY_PORT}" in step.command)

    def take_turn(self, steps: list[Step], other: Reader) -> None:
        self.clock.next_hour()
        for path, entity in other.shared.items():
            if admin("GET", path) != entity:
                admin("PUT", path, entity)

        for step in steps:
            if not step.shown and (post := FormPost.parse(step.command)):
                response = self.post(post, other)
                outcome = Outcome(int(response.status >= 400), str(response), [])
            elif pause := re.fullmatch(r"sleep (\d+)", step.command):
                self.clock.advance(int(pause[1]))
                continue
            else:
                outcome = self.terminal.type(step.command, "" if self.has_login else f"apikey: {VISITOR}")

            if difference := self.difference(step, outcome, other):
                raise Mismatch(f"{self.page.name}: $ {step.command}\n{outcome.output}\n{difference}")
        self.plugins |= plugin_ids() - other.plugins

    def post(self, post: FormPost, other: Reader) -> Response:
        name = post.name()
        is_plugin = post.path.endswith("/plugins")
        if is_plugin and name and can_have_labels(name):
            return ADMIN.call("POST", post.path, FORM, post.body())
        self.has_login |= is_plugin

        # Many pages begin with the same commands, and writes take most of the time.
        if (entity := other.created.get(post)) and ADMIN.get(f"{post.path}/{entity['id']}").body == entity:
            self.share(post, entity)
            return Response(200, entity)

        response = ADMIN.call("POST", post.path, FORM, post.body())
        if response.status == 201 and "id" in response.body:
            self.created[post] = response.body
        if response.status == 409 and name:
            for entity in admin("GET", post.path)["data"]:
                if entity["name"] == name:
                    return ADMIN.call("PUT", self.share(post, entity), FORM, post.body())
        return response

    def share(self, post: FormPost, entity: dict[str, Any]) -> str:
        """Returns the path of the entity."""
        path = f"{post.path}/{entity['id']}"
        self.shared[path] = entity
        self.plugins.add(entity["id"])
        return path

    def difference(self, step: Step, outcome: Outcome, other: Reader) -> str | None:
        foreign = other.plugins - self.plugins
        excused = [
            (answer.status < 500 or answer.status in other.statuses) and refusing_plugin(answer) in foreign
            for answer in outcome.answers
        ]
        self.verdicts[UNJUDGED] += sum(excused)
        if not self.verdicts[UNJUDGED]:
            self.verdicts[JUDGED] += len(excused)
            return step.difference(outcome.exit_status, outcome.output)

        if not outcome.answers:
            return None if step.shown else step.difference(outcome.exit_status, outcome.output)

        self.verdicts[BY_STATUS] += excused.count(False)
        # A page that shows no status expects that the request succeeds.
        expected = shown_statuses(step) or [200] * len(excused)
        if len(expected) != len(excused):
            return "the page must show the status of each request of this step, or of none"
        for answer, status, is_excused in zip(outcome.answers, expected, excused, strict=True):
            if answer.status != status and not is_excused:
                return f"a request got {answer.status} instead of {status}"
        return None


def texts_of(first: Path, second: Path) -> tuple[str, str]:
    """Renames the service and the clients of the second page. Capitals keep the widths of tables."""
    first_text = first.read_text()
    text = second.read_text()
    if (shared := FIRST_SERVICE.search(first_text)) and (own := FIRST_SERVICE.search(text)):
        text = re.sub(rf"(/services -d name=|/services/){own[1]}\b", rf"\g<1>{shared[1]}", text)
    for name in sorted(set(CLIENT_NAME.findall(first_text)) & set(CLIENT_NAME.findall(text))):
        text = re.sub(rf"\b{name}\b", name.upper(), text)
    return first_text, text


def empty_gateway() -> None:
    deletions = [
        {"method": "DELETE", "path": f"/{kind}/{entity['id']}"}
        for kind in KINDS
        for entity in admin("GET", f"/{kind}")["data"]
        if entity.get("username") != VISITOR
    ]
    admin("POST", "/batch", deletions)


def check_pair(program: Path, pages: tuple[Path, Path], clock: Clock, folder: Path) -> None:
    """Prints a line with each page and verdict for every request, or raises `Mismatch`."""
    # The gateway remembers the idempotency keys of earlier pairs.
    first_text, second_text = (re.sub("(Idempotency-Key: )", rf"\g<1>{folder.name}-", it) for it in texts_of(*pages))
    with Terminal(folder / "first", program) as first_shell, Terminal(folder / "second", program) as second_shell:
        first = Reader(pages[0], first_text, first_shell, clock)
        second = Reader(pages[1], second_text, second_shell, clock)
        pause = first.setup_length()
        first.take_turn(first.steps[:pause], second)
        second.take_turn(second.steps, first)
        first.take_turn(first.steps[pause:], second)

    for reader in (first, second):
        for verdict in reader.verdicts.elements():
            print(f"{reader.page.name} {verdict}")


def check_inside(program: Path, pairs: list[tuple[Path, Path]]) -> None:
    """One gateway serves all these pairs, because its start takes longer than a pair."""
    run("ip", "link", "set", "lo", "up")
    failures = []
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        clock = Clock(folder / "clock")
        start = [program, "start", "-p", folder / "gateway"]
        with (
            Process([sys.executable, "-B", APP, APP_PORT, os.devnull], folder / "app.log") as app,
            Process(start, folder / "gateway.log", env={"DEBUG_CLOCK_OFFSET_FILE": str(clock.file)}) as gateway,
        ):
            app.wait_for_port(APP_PORT)
            for port in (PROXY_PORT, ADMIN.port):
                gateway.wait_for_port(port)
            admin("POST", "/consumers", {"username": VISITOR})
            admin("POST", f"/consumers/{VISITOR}/key-auth", {"key": VISITOR})

            for number, pages in enumerate(pairs):
                try:
                    check_pair(program, pages, clock, folder / str(number))
                except Mismatch as mismatch:
                    failures.append(f"FAILED {pages[0]} {pages[1]}\n{mismatch}\n")
                empty_gateway()
    if failures:
        sys.exit("\n".join(failures))


def listed_recipes() -> list[Path]:
    section = (DOCS / "README.md").read_text().split(f"\n{SECTION}\n")[1].split("\n#")[0]
    return [DOCS / link for link in re.findall(r"^\| \[.*?\]\((recipes/.*?)\)", section, re.MULTILINE)]


def main(arguments: list[str]) -> None:
    if arguments[0] == INSIDE:
        check_inside(Path(arguments[1]), list(itertools.batched(map(Path, arguments[2:]), 2, strict=True)))
        return

    program = Path(arguments[0]).resolve()
    pages = [Path(page) for page in arguments[1:]] or listed_recipes()
    pairs = list(itertools.permutations(pages, 2))
    assert pairs, f"no two recipes are listed below {SECTION}"
    workers = min(os.process_cpu_count() or 1, WORKERS_MAX)

    def check_share(worker: int) -> subprocess.CompletedProcess[str]:
        command = in_namespaces(__file__, program, *itertools.chain(*pairs[worker::workers]))
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)

    with ThreadPoolExecutor(workers) as pool:
        shares = list(pool.map(check_share, range(workers)))
    if any(share.returncode != 0 for share in shares):
        sys.exit("not all pairs of recipes work together; to repeat one, name its two pages after the program")

    verdicts = Counter(line for share in shares for line in share.stdout.splitlines())
    for page in pages:
        counts = ", ".join(f"{verdicts[f'{page.name} {it}']} {it}" for it in (JUDGED, BY_STATUS, UNJUDGED))
        print(f"{page.name:28} requests: {counts}")
        assert verdicts[f"{page.name} {JUDGED}"], f"the other recipes refuse all requests of {page}"
    print(f"ok     {len(pairs)} ordered pairs of {len(pages)} recipes")


if __name__ == "__main__":
    main(sys.argv[1:])
