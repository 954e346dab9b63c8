"""Writes the public Rust paths of a release as source code that tests/released_paths.rs compiles.

The script reads the text of the crates, and relies on the layout that rustfmt gives it.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
LIBRARIES = ("limits", "core", "plugins", "snapshot", "cluster", "store", "proxy", "admin")
CRATES = {"tidegate": "src", "proto": "proto/src"} | {name: f"crates/{name}/src" for name in LIBRARIES}
# The crate `tidegate` re-exports all modules of the core but these.
ONLY_IN_CORE = ("clock", "hex", "lock", "version")
LUA = '#[cfg(feature = "lua")]\n'
ATTRIBUTES = r"((?:^ *(?:#\[|///).*\n)*)"
ITEM = re.compile(
    ATTRIBUTES + r"^pub (?:(?:const |async )*fn|const|enum|(mod)|static|struct|trait|type) (\w+)", re.MULTILINE
)
REEXPORT = re.compile(ATTRIBUTES + r"^pub use ([^;]+);", re.MULTILINE)
INHERENT_BLOCK = re.compile(ATTRIBUTES + r"^impl(?:<'\w+>)? (\w+)(?:<'\w+>)? \{\n([\s\S]*?)^\}", re.MULTILINE)
# A generic method cannot be named without its arguments.
METHOD = re.compile(ATTRIBUTES + r"^    pub (?:const |async )*fn (\w+)(?:<'\w+(?:, '\w+)*>)?\(([^{]*)\{", re.MULTILINE)


def source(release: str, module: str) -> str:
    """Returns the text of a module, given its path without an extension."""
    for name in (f"{module}.rs", f"{module}/mod.rs", f"{module}/lib.rs"):
        shown = subprocess.run(["git", "show", f"{release}:{name}"], capture_output=True, text=True, check=False)
        if shown.returncode == 0:
            return shown.stdout
    return ""


def condition(attributes: str, outer: str) -> str | None:
    """Returns the attribute under which an item exists; None if it exists only in tests or without Lua."""
    if re.search(r"cfg\((test|not|any\(test|all\(test)", attributes):
        return None
    return LUA if 'feature = "lua"' in attributes else outer


def statements(release: str, module: str, path: str, outer: str) -> Iterator[str]:
    """Yields statements that name a module, its items and methods, and those of its public modules."""
    text = source(release, module)
    names: dict[str, list[str]] = {outer: ["self"]}
    children = []
    for attributes, is_module, name in ITEM.findall(text):
        if (cfg := condition(attributes, outer)) is None:
            continue
        if is_module:
            children.append((name, cfg))
        else:
            names.setdefault(cfg, []).append(name)
    for attributes, tree in REEXPORT.findall(text):
        if (cfg := condition(attributes, outer)) is not None:
            leaves = re.findall(r"(\w+)(?:::\{self\b(?! as)|\s*(?:[,}]|$))", tree)
            names.setdefault(cfg, []).extend(leaf for leaf in leaves if leaf != "self")
    for cfg, items in names.items():
        yield f"{cfg}use {path}::{{{', '.join(f'{name} as _' for name in dict.fromkeys(items))}}};"
    for block_attributes, name, block in INHERENT_BLOCK.findall(text):
        is_generic = re.search(rf"^pub \w+ {name}<[^>]*\b[A-Z]", text, re.MULTILINE)
        if name not in names[outer] or is_generic or condition(block_attributes, outer) != outer:
            continue
        methods = [
            method
            for attributes, method, signature in METHOD.findall(block)
            if "impl " not in signature.split(") ->")[0] and condition(attributes, outer) == outer
        ]
        if methods:
            yield f"{outer}methods!({path}::{name}: {' '.join(methods)});"
    for name, cfg in children:
        yield from statements(release, f"{module}/{name}", f"{path}::{name}", cfg)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: record_paths.py RELEASE")
    release = sys.argv[1]
    folder = HERE / release / "paths"
    folder.mkdir(parents=True, exist_ok=True)
    for crate, module in CRATES.items():
        lines = "\n".join(statements(release, module, "released", "")) + "\n"
        if crate == "core":
            lines = re.sub(rf"\breleased(?=::({'|'.join(ONLY_IN_CORE)})\b)", "tidegate_core", lines)
        (folder / f"{crate}.rs.in").write_text(lines)
        subprocess.run(["rustfmt", "--edition", "2024", folder / f"{crate}.rs.in"], check=True)


if __name__ == "__main__":
    main()
