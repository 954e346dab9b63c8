"""Writes the public Rust paths of a release as source code that tests/released_paths.rs compiles.

The script reads the text of the crates, and relies on the layout that rustfmt gives it.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
LUA = '#[cfg(feature = "lua")]\n'
ATTRIBUTES = r"((?:^ *(?:#\[|///).*\n)*)"
ITEM = re.compile(
    ATTRIBUTES + r"^pub (?:(?:const |async )*fn|const|enum|(mod)|static|struct|trait|type) (\w+)", re.MULTILINE
)
MODULE = re.compile(ATTRIBUTES + r"^(?:pub\S* )?mod (\w+);", re.MULTILINE)
GENERIC_TYPE = re.compile(r"^pub \w+ (\w+)<[^>]*\b[A-Z]", re.MULTILINE)
PRIVATE_TYPE = re.compile(r"^(?:pub\(\w+\) )?(?:struct|enum) (\w+)", re.MULTILINE)
REEXPORT = re.compile(ATTRIBUTES + r"^pub use ([^;]+);", re.MULTILINE)
INHERENT_BLOCK = re.compile(ATTRIBUTES + r"^impl(?:<'\w+>)? (\w+)(?:<'\w+>)? \{\n([\s\S]*?)^\}", re.MULTILINE)
# A generic method cannot be named without its arguments.
METHOD = re.compile(ATTRIBUTES + r"^    pub (?:const |async )*fn (\w+)(?:<'\w+(?:, '\w+)*>)?\(([^{]*)\{", re.MULTILINE)

# The names of methods, by their type and their condition.
Methods = dict[str, dict[str, list[str]]]


def crates(release: str) -> dict[str, str]:
    """Returns the source folder of each crate of a release."""
    command = ["git", "ls-tree", "--full-tree", "-d", "--name-only", f"{release}:crates"]
    libraries = subprocess.check_output(command, text=True).split()
    return {"tidegate": "src", "proto": "proto/src"} | {name: f"crates/{name}/src" for name in libraries}


def source(release: str, module: str) -> str:
    """Returns the text of a module, given its path without an extension."""
    for name in (f"{module}.rs", f"{module}/mod.rs", f"{module}/lib.rs"):
        shown = subprocess.run(["git", "show", f"{release}:{name}"], capture_output=True, text=True, check=False)
        if shown.returncode == 0:
            return shown.stdout
    return ""


def condition(attributes: str, outer: str) -> str | None:
    """Returns the attribute under which an item exists; None if it exists only in tests or without Lua."""
    if re.search(r'cfg\((test|not|any\(test|all\(test|feature = "testing")', attributes):
        return None
    return LUA if 'feature = "lua"' in attributes else outer


def texts(release: str, module: str, outer: str) -> Iterator[tuple[str, str]]:
    """Yields the text and the condition of a module and of all modules below it, also the private ones."""
    text = source(release, module)
    yield text, outer
    for attributes, name in MODULE.findall(text):
        if (cfg := condition(attributes, outer)) is not None:
            yield from texts(release, f"{module}/{name}", cfg)


def public_methods(release: str, crate: str) -> Methods:
    """Returns the methods of the types of a crate, from all files. The names of public types are unique."""
    modules = list(texts(release, crate, ""))
    generic = {name for text, _ in modules for name in GENERIC_TYPE.findall(text)}
    methods: Methods = {}
    for text, outer in modules:
        for block_attributes, name, block in INHERENT_BLOCK.findall(text):
            if name in generic or name in PRIVATE_TYPE.findall(text):
                continue
            for attributes, method, signature in METHOD.findall(block):
                cfg = condition(block_attributes + attributes, outer)
                if cfg is not None and "impl " not in signature.split(") ->")[0]:
                    methods.setdefault(name, {}).setdefault(cfg, []).append(method)
    return methods


def statements(release: str, module: str, path: str, outer: str, methods: Methods) -> Iterator[str]:
    """Yields statements that name a module, its items and those of its public modules. Consumes `methods`."""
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
    for name in names[outer]:
        for cfg, of_type in methods.pop(name, {}).items():
            yield f"{cfg or outer}methods!({path}::{name}: {' '.join(of_type)});"
    for name, cfg in children:
        yield from statements(release, f"{module}/{name}", f"{path}::{name}", cfg, methods)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: record_paths.py RELEASE")
    release = sys.argv[1]
    folder = HERE / release / "paths"
    folder.mkdir(parents=True, exist_ok=True)
    for crate, module in crates(release).items():
        lines = "\n".join(statements(release, module, "released", "", public_methods(release, module))) + "\n"
        (folder / f"{crate}.rs.in").write_text(lines)
        subprocess.run(["rustfmt", "--edition", "2024", folder / f"{crate}.rs.in"], check=True)


if __name__ == "__main__":
    main()
