"""Drives Chromium through the console: runs each function `check_*` of the modules below, and prints the results."""

import argparse
import sys
import time
import traceback
from pathlib import Path

import access
import conditions
import configuration
import demo
import failure
import forms
import history
import inspection
import labels
import monitoring
import on_call
import rollouts
import round_trip
import tokens
from harness import Console, chromium
from playwright.sync_api import Error

# `failure` kills a node, so it comes last.
MODULES = [
    access,
    monitoring,
    inspection,
    configuration,
    forms,
    conditions,
    labels,
    rollouts,
    on_call,
    history,
    tokens,
    failure,
]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of tidegate")
    parser.add_argument("axe", type=Path, help="path of axe.min.js")
    parser.add_argument("--assets", type=Path, help="folder with a style sheet and a script to use instead")
    parser.add_argument("--round-trips", action="store_true", help="instead, run `slow_check_*`, and save every form")
    parser.add_argument("filters", nargs="*", help="run only the checks whose names contain one of these")
    options = parser.parse_intermixed_args()
    modules = [*MODULES, round_trip] if options.round_trips else MODULES
    marks = [".slow_check_", "round_trip.check_"] if options.round_trips else [".check_"]
    checks = [(f"{module.__name__}.{name}", check) for module in modules for name, check in vars(module).items()]
    checks = [(name, check) for name, check in checks if any(mark in name for mark in marks)]
    failures = 0
    with demo.running(options.program) as running, chromium() as browser:
        print("the demo runs", flush=True)
        console = Console(running, browser, options.axe, options.assets)
        for name, check in checks:
            if options.filters and not any(text in name for text in options.filters):
                continue
            start = time.monotonic()
            try:
                check(console)
                assert not console.errors, console.errors
                print(f"ok     {name} ({time.monotonic() - start:.1f} s)", flush=True)
            except AssertionError, Error:
                failures += 1
                print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
            # A live page would take CPU time from the next check.
            console.page.goto("about:blank")
            console.errors.clear()
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main())
