"""Writes the public Rust paths of the crate `tidegate` in a release as source code that tests/released_paths.rs compiles.

The script reads the text of the crates, and relies on the layout that rustfmt gives it.
"""

import re
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
LUA = '#[cfg(feature = "lua")]\n'
ATTRIBUTES = r"((?:^ *(?:#\[|///).*\n)*)"
ITEM = re.compile(
    ATTRIBUTES + r"^pub (?:(?:const |async )*fn|const|enum|mod|static|struct|trait|type) (\w+)", re.MULTILINE
)
MODULE = re.compile(ATTRIBUTES + r"^(?:pub\S* )?mod (\w+)(?:;| \{\}| \{\n([\s\S]*?)^\})", re.MULTILINE)
GENERIC_TYPE = re.compile(r"^pub \w+ (\w+)<[^>]*\b[A-Z]", re.MULTILINE)
PRIVATE_TYPE = re.compile(r"^(?:pub\(\w+\) )?(?:struct|enum) (\w+)", re.MULTILINE)
REEXPORT = re.compile(ATTRIBUTES + r"^pub use ([^;]+);", re.MULTILINE)
INHERENT_BLOCK = re.compile(ATTRIBUTES + r"^impl(?:<'\w+>)? (\w+)(?:<'\w+>)? \{\n([\s\S]*?)^\}", re.MULTILINE)
# A generic method cannot be named without its arguments.
METHOD = re.compile(ATTRIBUTES + r"^    pub (?:const |async )*fn (\w+)(?:<'\w+(?:, '\w+)*>)?\(([^{]*)\{", re.MULTILINE)

# The segments of a Rust path, beginning with a crate.
RustPath = tuple[str, ...]


class Workspace:
    """The modules of all crates of a release."""

    def __init__(self, root: Path) -> None:
        self.texts: dict[RustPath, str] = {}
        self.reexports: dict[RustPath, RustPath] = {}
        # The public names of each module, with their conditions.
        self.names: dict[RustPath, dict[str, str]] = {}
        # The names of methods, by crate and type, and by condition. The names of public types are unique.
        self.methods: dict[RustPath, dict[str, list[str]]] = {}

        libraries = {f"tidegate_{it.name.replace('-', '_')}": it for it in [root / "proto", *root.glob("crates/*")]}
        for name, folder in ({"tidegate": root} | libraries).items():
            self.add_module((name,), folder / "src", source(folder / "src"), "")

    def add_module(self, module: RustPath, place: Path, text: str, outer: str) -> None:
        self.texts[module] = text
        self.add_methods(module[0], text, outer)

        names = ITEM.findall(text)
        for attributes, tree in REEXPORT.findall(text):
            for name, target in leaves(tree):
                names.append((attributes, name))
                if target != (name,):
                    self.reexports[*module, name] = absolute(module, target)
        self.names[module] = {name: cfg for attributes, name in names if (cfg := condition(attributes, "")) is not None}

        for attributes, name, body in MODULE.findall(text):
            if (cfg := condition(attributes, outer)) is not None:
                self.add_module((*module, name), place / name, textwrap.dedent(body) or source(place / name), cfg)

    def add_methods(self, crate: str, text: str, outer: str) -> None:
        for block_attributes, name, block in INHERENT_BLOCK.findall(text):
            if name in PRIVATE_TYPE.findall(text):
                continue
            for attributes, method, signature in METHOD.findall(block):
                cfg = condition(block_attributes + attributes, outer)
                # A hidden method is either for another crate of the workspace, or recorded with an earlier release.
                if "#[doc(hidden)]" in attributes:
                    continue
                if cfg is not None and "impl " not in signature.split(") ->")[0]:
                    self.methods.setdefault((crate, name), {}).setdefault(cfg, []).append(method)

    def resolve(self, path: RustPath) -> RustPath:
        """Returns the path at which an item is defined."""
        found: RustPath = ()
        for remaining, name in zip(reversed(range(len(path))), path, strict=True):
            found = (*found, name)
            # A function can have the name of the module that it is taken from.
            if found in self.reexports and not (remaining and found in self.texts):
                found = self.resolve(self.reexports[found])
        return found

    def statements(self, module: RustPath, path: str, outer: str) -> Iterator[str]:
        """Yields statements that name a module and all that is public below it. Each method is named once."""
        names = {outer: ["self"]}
        below: list[str] = []
        for name, own in self.names[module].items():
            cfg = own or outer
            item = self.resolve((*module, name))
            text = self.texts.get(item[:-1], "")
            if item in self.texts and not re.search(rf"^pub (async )?fn {name}\b", text, re.MULTILINE):
                below += self.statements(item, f"{path}::{name}", cfg)
                continue

            names.setdefault(cfg, []).append(name)
            if item[-1] not in GENERIC_TYPE.findall(text):
                for inner, methods in self.methods.pop((item[0], item[-1]), {}).items():
                    below.append(f"{inner or cfg}methods!({path}::{name}: {' '.join(methods)});")

        for cfg, items in names.items():
            yield f"{cfg}use {path}::{{{', '.join(f'{name} as _' for name in items)}}};"
        yield from below


def source(module: Path) -> str:
    """Returns the text of a module, given its path without an extension."""
    files = (module.with_suffix(".rs"), module / "mod.rs", module / "lib.rs")
    return next((file.read_text() for file in files if file.is_file()), "")


def condition(attributes: str, outer: str) -> str | None:
    """Returns the attribute under which an item exists; None if it exists only in tests or without Lua."""
    if re.search(r'cfg\((test|not|any\(test|all\(test|feature = "(testing|snapshot)")', attributes):
        return None
    return LUA if 'feature = "lua"' in attributes else outer


def leaves(tree: str) -> Iterator[tuple[str, RustPath]]:
    """Yields the names that the tree of a `use` defines, each with its target."""
    prefixes = [""]
    for path, alias, end in re.findall(r"([\w:]*)(?: as (\w+))?\s*([{},])", tree + ","):
        if end == "{":
            prefixes.append(prefixes[-1] + path)
        elif path:
            target = tuple((prefixes[-1] + path).removesuffix("::self").split("::"))
            yield alias or target[-1], target
        if end == "}":
            prefixes.pop()


def absolute(module: RustPath, path: RustPath) -> RustPath:
    if path[0].startswith("tidegate_"):
        return path
    starts = {"crate": module[:1], "self": module, "super": module[:-1]}
    return starts.get(path[0], (*module, path[0])) + path[1:]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: record_paths.py RELEASE")
    release = sys.argv[1]
    with tempfile.TemporaryDirectory() as root:
        archive = subprocess.check_output(["git", "archive", release, "src", "proto", "crates"], cwd=HERE.parents[1])
        subprocess.run(["tar", "-x", "-C", root], input=archive, check=True)
        workspace = Workspace(Path(root))

    file = HERE / release / "paths" / "tidegate.rs.in"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("\n".join(workspace.statements(("tidegate",), "released", "")) + "\n")
    subprocess.run(["rustfmt", "--edition", "2024", file], check=True)


if __name__ == "__main__":
    main()
