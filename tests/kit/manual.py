"""Reads a page of the manual as a terminal session, and compares the output that it shows with the real one.

- A `console` block has commands after `$ `, each followed by some lines of its output. `…` stands for any text.
- A block whose first line is a comment with a file name, such as `# tidegate.yml`, becomes that file.
- An `sh` block has commands for other machines, and is not run. Nor is any other block.
"""

import re
import shlex
import textwrap
from dataclasses import dataclass, field

from kit.processes import REPOSITORY

BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)
FILE_NAME = re.compile(r"(?:#|--) ([\w./-]+\.\w+)\n")
# The programs that an `sh` block may call.
ELSEWHERE = ("fly ", "docker ", "deck ", "sudo ", "pip ", "cargo ", "python3 -m httpbin")


@dataclass
class Step:
    command: str
    shown: list[str] = field(default_factory=list)

    def difference(self, status: int, output: str) -> str | None:
        """The shown lines must occur in their order. A command that shows none must succeed."""
        if not self.shown:
            return f"exit status {status}" if status != 0 else None

        lines = iter(output.splitlines())
        for shown in self.shown:
            pattern = re.compile(".*".join(re.escape(part) for part in shown.split("…")))
            if not any(pattern.fullmatch(line.strip()) for line in lines):
                return f"this line is missing or out of order: {shown}"
        return None


def read_page(page: str, heading: str | None = None) -> str:
    """Returns a page, or one of its sections of the second level."""
    text = (REPOSITORY / page).read_text()
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0] if heading else text


def blocks(text: str, language: str) -> list[str]:
    return [textwrap.dedent(block) for name, block in BLOCK.findall(text) if name == language]


def commands(text: str, beginning: str) -> list[str]:
    """Returns the commands in `sh` blocks that have this beginning. There must be one at least."""
    lines = "\n".join(blocks(text, "sh")).replace("\\\n", "").splitlines()
    found = [line for line in lines if line.startswith(beginning)]
    assert found, f"no command begins with {beginning}"
    return found


def typed_steps(text: str) -> list[Step]:
    """Returns the steps of all blocks that begin with a command after `$ `, whatever their language."""
    return [step for _, block in BLOCK.findall(text) if block.startswith("$ ") for step in session(block)]


def steps_of(page: str) -> list[Step]:
    steps: list[Step] = []
    for language, indented in BLOCK.findall(page):
        text = textwrap.dedent(indented)
        if language == "console":
            steps += session(text)
        elif language == "sh":
            lines = text.replace("\\\n", "").splitlines()
            local = [line for line in lines if line and not line.startswith(ELSEWHERE)]
            assert not local, f"these commands belong into a `console` block, so that they are run: {local}"
        elif name := FILE_NAME.match(text):
            steps.append(Step(f"mkdir -p $(dirname {name[1]}) && printf %s {shlex.quote(text)} >{name[1]}"))
    return steps


def session(text: str) -> list[Step]:
    steps: list[Step] = []
    for line in text.splitlines():
        if steps and is_unfinished(steps[-1].command):
            steps[-1].command += f"\n{line}"
        elif line.startswith("$ "):
            steps.append(Step(line.removeprefix("$ ")))
        elif line.strip() not in ("", "…"):
            steps[-1].shown.append(line.strip())
    return steps


def is_unfinished(command: str) -> bool:
    """Whether a command ends with a backslash, or within quotes."""
    try:
        shlex.split(command, comments=True)
    except ValueError:
        return True
    return False
