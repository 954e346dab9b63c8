"""A shell that runs the steps of a page one by one, and reports how the proxy has answered each request of curl."""

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, STDOUT
from typing import NamedTuple
from urllib.parse import quote

from kit.processes import WAIT_S, Process

ADMIN_URL = "localhost:8001"
# Collects the heads of all responses, whatever options a page gives to curl.
CURL = f"""curl() {{
    command curl --fail-with-body --silent --max-time {WAIT_S} --dump-header ~/head --header "$EXTRA_HEADER" "$@"
    local status=$?
    echo "$(<~/head)" >>~/heads
    return $status
}}"""
STEP_END = "end of step, with status "


class Answer(NamedTuple):
    status: int
    request_id: str
    is_from_app: bool


class Outcome(NamedTuple):
    exit_status: int
    output: str
    answers: list[Answer]


class Terminal(Process):
    def __init__(self, folder: Path, program: Path) -> None:
        """`folder` becomes the working and the home directory."""
        self.heads = folder / "heads"
        (folder / "bin").mkdir(parents=True)
        (folder / "bin/tidegate").symlink_to(program)
        variables = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(folder), "TZ": "UTC"}
        super().__init__(["bash", "-o", "pipefail"], cwd=folder, env=variables, stdin=PIPE, stdout=PIPE, stderr=STDOUT)
        self.type(CURL)

    def type(self, command: str, header: str = "") -> Outcome:
        """Each curl of the command also sends `header`."""
        assert self.stdin and self.stdout
        self.heads.write_text("")
        line = f"EXTRA_HEADER={shlex.quote(header)}; {{ {command}\n}} </dev/null; printf '\\n{STEP_END}%s\\n' $?\n"
        self.stdin.write(line.encode())
        self.stdin.flush()

        output = ""
        while not (line := self.stdout.readline().decode(errors="replace")).startswith(STEP_END):
            assert line, f"the shell has ended at: {command}\n{output}"
            output += line
        return Outcome(int(line.removeprefix(STEP_END)), output, list(answers_in(self.heads.read_text())))


def answers_in(heads: str) -> Iterator[Answer]:
    """Only the responses of the proxy have a request id."""
    for head in re.split("^http/", heads.lower(), flags=re.MULTILINE):
        if request_id := re.search(r"^x-kong-request-id: (\w+)", head, re.MULTILINE):
            yield Answer(int(head.split()[1]), request_id[1], "\nx-kong-upstream-latency:" in head)


class FormPost(NamedTuple):
    """A command that only posts a form to the Admin API. Most steps are, and it is faster to send them without curl."""

    path: str
    fields: tuple[str, ...]

    @classmethod
    def parse(cls, command: str) -> FormPost | None:
        if not command.startswith(f"curl {ADMIN_URL}/") or re.search("[$`]", re.sub("'[^']*'", "", command)):
            return None

        _, url, *words = shlex.split(command.replace("\\\n", ""))
        if not words or len(words) % 2 or not set(words[::2]) <= {"-d", "--data-urlencode"}:
            return None

        fields = []
        for option, field in zip(words[::2], words[1::2], strict=True):
            name, equals, value = field.partition("=")
            if not equals:
                return None
            fields.append(field if option == "-d" else f"{name}={quote(value, safe='')}")
        return cls(url.removeprefix(ADMIN_URL), tuple(fields))

    def name(self) -> str | None:
        return next((field.removeprefix("name=") for field in self.fields if field.startswith("name=")), None)

    def body(self) -> bytes:
        return "&".join(self.fields).encode()
