"""examples.py PROGRAM [PAGE...]: types the examples of the recipes and concepts into a shell, and checks their output.

Each page gets a network of its own with the ports that it names: httpbin on port 3000, and an empty gateway unless the
page starts one with `tidegate start &`. kit/manual.py says how a page is read, and surprises.py what it
must show.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import surprises
from kit.manual import Step, steps_of
from kit.processes import REPOSITORY, WAIT_S, Process

DOCS = REPOSITORY / "docs"
APP = Path(__file__).with_name("app.py")
APP_PORT = 3000
# The argument with which this script runs one page in its namespaces.
INSIDE = "--inside"
# A page that shows status 429 begins with this many seconds left in the minute, so that its windows do not end.
WINDOW_S = 20
AWAIT_GATEWAY = "until (: </dev/tcp/127.0.0.1/8000 && : </dev/tcp/127.0.0.1/8001) 2>/dev/null; do kill -0 $! || exit; sleep 0.05; done"
# Each curl also prints the header `Warning`, which the Admin API must not send for the commands of a recipe.
CURL_OPTIONS = 'fail-with-body\nsilent\nwrite-out = "%{stderr}%header{warning}"\n'
WARNING = "299 tidegate"
STEP_END = re.compile(r"\nend of step, with status (\d+)\n")


def starts_gateway(step: Step) -> bool:
    return "tidegate start" in step.command and step.command.endswith("&")


def script_of(steps: list[Step]) -> str:
    lines = ["set -o pipefail"]
    for step in steps:
        command = f"{{ {step.command}\n}} >>gateway.log 2>&1\n{AWAIT_GATEWAY}" if starts_gateway(step) else step.command
        lines += [command, r"printf '\nend of step, with status %s\n' $?"]
    return "\n".join(lines)


def run_steps(program: Path, steps: list[Step], folder: Path) -> str:
    """Returns the output of all steps. The gateway and the app keep running."""
    (folder / "arrivals").touch()
    (folder / "bin").mkdir()
    (folder / "bin/tidegate").symlink_to(program)
    # A page runs its example files by their path from the root of the repository.
    (folder / "docs").symlink_to(DOCS)
    (folder / ".curlrc").write_text(CURL_OPTIONS)
    (folder / "page.sh").write_text(script_of(steps))
    variables = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(folder), "TZ": "UTC"}

    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    app = Process([sys.executable, "-B", APP, APP_PORT, folder / "arrivals"], folder / "app.log")
    app.wait_for_port(APP_PORT)
    if any(re.search(r"\b429\b", line) for step in steps for line in step.shown):
        left_s = 60 - time.time() % 60
        time.sleep(left_s if left_s < WINDOW_S else 0)

    with Process(["bash", "page.sh"], folder / "output", cwd=folder, env=variables) as shell:
        shell.wait(2 * WAIT_S)
    return (folder / "output").read_text(errors="replace")


def surprises_of(program: Path, steps: list[Step], folder: Path) -> list[str]:
    """Returns the surprises in the app's requests, the log, the running gateway, and the declarative files."""
    shown = "\n".join(line for step in steps for line in step.shown)
    found = list(surprises.changed_paths((folder / "arrivals").read_text(), shown))
    found += surprises.losses((folder / "gateway.log").read_text(), shown)

    files = [[file] for file in sorted(folder.glob("*.y*ml")) if "_format_version" in file.read_text()]
    for source in [[], *files]:
        command = [program, "routes", "--json", *source]
        table = subprocess.run(command, cwd=folder, env={}, stdout=subprocess.PIPE, text=True, check=True)
        found += surprises.holes(table.stdout, shown)
    return found


def check_inside(program: Path, page: Path) -> None:
    """The end of this process ends all that the page has started."""
    steps = steps_of(page.read_text())
    if not any(map(starts_gateway, steps)):
        steps.insert(0, Step("tidegate start &"))

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        folder = Path(name)
        output = run_steps(program, steps, folder)
        found = compare(page, steps, output, (folder / "gateway.log").read_text())
        found += surprises_of(program, steps, folder)
    if found:
        sys.exit("\n".join(dict.fromkeys(found)))


def compare(page: Path, steps: list[Step], whole_output: str, log: str) -> list[str]:
    """Exits if a step has another result than the page shows. Returns the surprises in the output."""
    parts = STEP_END.split(whole_output)
    found: list[str] = []
    results = list(zip(parts[1::2], parts[::2], strict=False))
    for step, (status, output) in zip(steps, results, strict=False):
        if difference := step.difference(int(status), output):
            sys.exit(f"$ {step.command}\n{output}\n{difference}")
        if page.parent.name == "recipes" and WARNING in output and not any("Warning" in line for line in step.shown):
            sys.exit(f"$ {step.command}\n{output}\nthe command causes a warning that the page does not show")
        found += surprises.losses(output, "\n".join(step.shown))
    if len(results) < len(steps):
        sys.exit(f"$ {steps[len(results)].command}\n{parts[-1]}\nthe shell has ended; the gateway's log:\n{log}")
    return found


def in_namespaces(script: str, *arguments: Path) -> list[str]:
    """Returns the command that runs a script with a network and processes of its own."""
    as_user = ["--map-root-user"] if os.geteuid() != 0 else []
    namespaces = ["unshare", *as_user, "--net", "--pid", "--kill-child", "--mount-proc"]
    return [*namespaces, sys.executable, "-B", script, INSIDE, *map(str, arguments)]


def check(program: Path, page: Path) -> bool:
    run = subprocess.run(in_namespaces(__file__, program, page), capture_output=True, text=True, check=False)
    print(f"FAILED {page}\n{run.stderr}" if run.returncode != 0 else f"ok     {page}", flush=True)
    return run.returncode == 0


def all_pages() -> list[Path]:
    recipes = sorted(DOCS.glob("recipes/*.md"))
    for recipe in recipes:
        assert any(step.shown for step in steps_of(recipe.read_text())), f"{recipe} shows no output"
    assert recipes, "no recipe was found"
    return recipes + [page for page in sorted(DOCS.glob("concepts/*.md")) if steps_of(page.read_text())]


def main(arguments: list[str]) -> None:
    if arguments[0] == INSIDE:
        check_inside(Path(arguments[1]), Path(arguments[2]))
        return

    program = Path(arguments[0]).resolve()
    pages = [Path(page) for page in arguments[1:]] or all_pages()
    with ThreadPoolExecutor(4) as pool:
        passed = list(pool.map(lambda page: check(program, page), pages))
    if not all(passed):
        sys.exit(f"{passed.count(False)} of {len(pages)} pages failed")


if __name__ == "__main__":
    main(sys.argv[1:])
