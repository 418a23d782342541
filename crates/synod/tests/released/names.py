#!/usr/bin/env python3
"""Prints a Rust module that names every public item of the `synod` library.

Usage: names.py VERSION DIRECTORY, where DIRECTORY holds rustdoc's JSON for the workspace's crates.
README.md has the full command and lists what is not covered.
"""

import json
import re
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

Json = dict[str, Any]


class UnnameableError(Exception):
    """A type or bound cannot be written outside the crate that uses it."""


@dataclass(frozen=True)
class Item:
    """An item in the crate that defines it."""

    crate: str
    id: int


class Library:
    """The documented crates, and the public paths that start at `synod::`."""

    def __init__(self, directory: Path) -> None:
        files = sorted(directory.glob("synod*.json"))
        self.crates: dict[str, Json] = {f.stem: json.loads(f.read_text()) for f in files}
        self.definitions = {
            (tuple(entry["path"]), entry["kind"]): Item(name, int(id_))
            for name, crate in self.crates.items()
            for id_, entry in crate["paths"].items()
            if entry["crate_id"] == 0
        }
        self.modules: dict[str, list[str]] = {}
        self.shortest_path: dict[Item, str] = {}
        queue = [("synod", Item("synod", self.crates["synod"]["root"]))]
        for path, module in queue:
            children = list(self.children(module))
            self.modules[path] = sorted({name for name, _ in children})
            for name, item in children:
                if item is not None:
                    self.shortest_path.setdefault(item, f"{path}::{name}".removeprefix("synod::"))
                    if "module" in self.get(item)["inner"]:
                        queue.append((f"{path}::{name}", item))

    def get(self, item: Item) -> Json:
        found: Json = self.crates[item.crate]["index"][str(item.id)]
        return found

    def public(self, crate: str, ids: list[int | None]) -> list[Json]:
        """Looks up items. Rustdoc omits private ones, or gives them no ID."""
        index = self.crates[crate]["index"]
        return [index[str(id_)] for id_ in ids if str(id_) in index]

    def resolve(self, crate: str, id_: int) -> Item | None:
        """Finds the definition of an item; None if it is not in this workspace."""
        entry = self.crates[crate]["paths"].get(str(id_))
        if entry is None or entry["crate_id"] == 0:
            return Item(crate, id_) if self.public(crate, [id_]) else None
        if entry["path"][0].startswith("synod") and entry["path"][0] not in self.crates:
            sys.exit(f"missing {entry['path'][0]}.json")
        return self.definitions.get((tuple(entry["path"]), entry["kind"]))

    def children(self, module: Item) -> Iterator[tuple[str, Item | None]]:
        for child in self.public(module.crate, self.get(module)["inner"]["module"]["items"]):
            use = child["inner"].get("use")
            if use is None:
                yield child["name"], Item(module.crate, child["id"])
                continue
            target = self.resolve(module.crate, use["id"])
            if not use["is_glob"]:
                yield use["name"], target
            elif target is not None:
                yield from self.children(target)


@dataclass
class Scope:
    """Writes types as Rust source, and collects the generic parameters that they need."""

    library: Library
    crate: str
    owner: str = "Self"
    bounds: dict[str, list[str]] = field(default_factory=dict)

    def declare(self, generics: Json) -> list[str]:
        """Adds generic parameters and returns their names, except for `impl Trait` arguments."""
        names = []
        for parameter in generics["params"]:
            name, kind = parameter["name"], parameter["kind"]
            if "const" in kind:
                self.bounds[f"const {name}"] = [self.type(kind["const"]["type"])]
            elif "lifetime" in kind:
                self.bounds[name] = kind["lifetime"]["outlives"]
            elif kind["type"]["is_synthetic"]:
                continue
            else:
                self.bounds[name] = [self.bound(bound) for bound in kind["type"]["bounds"]]
            names.append(name)
        for predicate in generics["where_predicates"]:
            clause = predicate.get("bound_predicate")
            if clause is None or self.type(clause["type"]) not in self.bounds:
                raise UnnameableError("where clause")
            self.bounds[self.type(clause["type"])] += map(self.bound, clause["bounds"])
        return names

    def parameters(self) -> str:
        ordered = sorted(self.bounds.items(), key=lambda entry: not entry[0].startswith("'"))
        each = [f"{name}: {' + '.join(bounds)}" if bounds else name for name, bounds in ordered]
        return f" [{', '.join(each)}]" if each else ""

    def bound(self, bound: Json) -> str:
        if "outlives" in bound:
            return str(bound["outlives"])
        trait = bound["trait_bound"]
        if trait["generic_params"]:
            raise UnnameableError("higher-ranked bound")
        return ("?" if trait["modifier"] == "maybe" else "") + self.path(trait["trait"])

    def path(self, path: Json) -> str:
        item = self.library.resolve(self.crate, path["id"])
        parts = self.library.crates[self.crate]["paths"][str(path["id"])]["path"]
        if item in self.library.shortest_path:
            name = self.library.shortest_path[item]
        elif parts[0] in ("std", "core", "alloc"):
            name = parts[-1] if parts[-1] in PRELUDE else f"std::{parts[1]}::{parts[-1]}"
        elif parts[-1] in FOREIGN:
            name = FOREIGN[parts[-1]]
        else:
            raise UnnameableError("::".join(parts))
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        match arguments:
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                result = f" -> {self.type(output)}" if output else ""
                return f"({', '.join(map(self.type, inputs))}){result}"
            case {"angle_bracketed": {"args": given, "constraints": constraints}}:
                each = [self.type(argument.get("type", argument)) for argument in given]
                for constraint in constraints:
                    binding = constraint["binding"]
                    value = binding.get("equality", {}).get("type")
                    value = value or {"impl_trait": binding["constraint"]}
                    # An async function may elide a lifetime here, but a bound may not.
                    written = re.sub(r"&(?!')", "&'static ", self.type(value))
                    each.append(f"{constraint['name']} = {written}")
                return f"<{', '.join(each)}>" if each else ""
        return ""

    def type(self, type_: Json) -> str:
        match type_:
            case {"generic": "Self"}:
                return self.owner
            case {"generic": name} | {"primitive": name} | {"lifetime": name}:
                return str(name)
            case {"resolved_path": path}:
                return self.path(path)
            case {"slice": element}:
                return f"[{self.type(element)}]"
            case {"tuple": elements}:
                return f"({', '.join(map(self.type, elements))})"
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": mutable, "type": target}}:
                prefix = (f"{lifetime} " if lifetime else "") + ("mut " if mutable else "")
                return f"&{prefix}{self.type(target)}"
            case {"impl_trait": bounds}:
                written = [self.bound(bound) for bound in bounds]
                name = f"T{len(self.bounds)}"
                self.bounds[name] = written
                return name
        raise UnnameableError(next(iter(type_)))


class Members:
    """The entries of each macro in `names.rs`."""

    def __init__(self, library: Library) -> None:
        self.library = library
        self.entries: dict[str, list[str]] = {name: [] for name in MACROS}
        self.skipped: list[str] = []
        for path, names in sorted(library.modules.items()):
            self.add("paths", path, names)
        for item, path in sorted(library.shortest_path.items(), key=lambda entry: entry[1]):
            [(kind, inner)] = library.get(item)["inner"].items()
            if kind in ("struct", "enum", "trait"):
                self.add_type(item.crate, path, kind, inner)

    def add(self, macro: str, subject: str, names: list[str]) -> None:
        if names:
            self.entries[macro].append(f"{subject}: {', '.join(names)};")

    def add_type(self, crate: str, path: str, kind: str, inner: Json) -> None:
        scope = Scope(self.library, crate)
        names = scope.declare(inner["generics"])
        scope.owner = f"{path}<{', '.join(names)}>" if names else path
        subject = scope.owner + scope.parameters()
        if kind == "trait":
            scope.bounds["This"], scope.owner = [scope.owner], "This"
            self.add_associated(scope, path, inner["items"])
            return
        if kind == "struct":
            self.add("fields", subject, self.fields(crate, inner["kind"]))
        else:
            variants = []
            for variant in self.library.public(crate, inner["variants"]):
                fields = self.fields(crate, variant["inner"]["variant"]["kind"])
                variants.append(variant["name"] + (f"({', '.join(fields)})" if fields else ""))
            self.add("variants", subject, variants)
        for block in self.library.public(crate, inner["impls"]):
            impl = block["inner"]["impl"]
            if impl["trait"] is None:
                scope = Scope(self.library, crate)
                scope.declare(impl["generics"])
                scope.owner = scope.type(impl["for"])
                self.add_associated(scope, path, impl["items"])

    def fields(self, crate: str, shape: Json | str) -> list[str]:
        if isinstance(shape, str):
            return []
        [ids] = shape.values()
        ids = ids if isinstance(ids, list) else ids["fields"]
        return [found["name"] for found in self.library.public(crate, ids)]

    def add_associated(self, scope: Scope, path: str, ids: list[int | None]) -> None:
        values, types = [], []
        for item in self.library.public(scope.crate, ids):
            function = item["inner"].get("function")
            parameters = function["generics"]["params"] if function else []
            if "assoc_type" in item["inner"]:
                types.append(item["name"])
            elif all("lifetime" in parameter["kind"] for parameter in parameters):
                values.append(item["name"])
            else:
                try:
                    self.add_generic_method(scope, item["name"], function)
                except UnnameableError:
                    self.skipped.append(f"{path}::{item['name']}")
        self.add("associated_values", scope.owner + scope.parameters(), values)
        self.add("associated_types", scope.owner + scope.parameters(), types)

    def add_generic_method(self, outer: Scope, name: str, function: Json) -> None:
        bounds = {parameter: list(bounds) for parameter, bounds in outer.bounds.items()}
        scope = Scope(self.library, outer.crate, outer.owner, bounds)
        named = [n for n in scope.declare(function["generics"]) if not n.startswith("'")]
        inputs = [
            scope.type(type_) if '"impl_trait"' in json.dumps(type_) else "_"
            for _, type_ in function["sig"]["inputs"]
        ]
        method = f"{scope.owner}::{name}" + (f"<{', '.join(named)}>" if named else "")
        self.add("generic_methods", method + scope.parameters(), [f"({', '.join(inputs)})"])


def wrap(text: str, first: str, rest: str) -> str:
    return textwrap.fill(text, 100, initial_indent=first, subsequent_indent=rest)


def main() -> None:
    version, directory = sys.argv[1:]
    members = Members(Library(Path(directory)))
    print(f"//! The public names of version {version}, generated by `tests/released/names.py`.")
    if members.skipped:
        print("//!\n" + wrap(f"Not covered: `{'`, `'.join(members.skipped)}`.", "//! ", "//! "))
    print(f"\nuse synod::*;\n\n{FEATURE_GATED}")
    for macro, entries in members.entries.items():
        lines = "\n".join(wrap(entry, " " * 4, " " * 8) for entry in entries)
        print(f"\n{macro}! {{\n{lines}\n}}")


MACROS = ("paths", "fields", "variants", "associated_values", "associated_types", "generic_methods")
# Written without a module, to keep the output short.
PRELUDE = ("Fn", "FnMut", "FnOnce", "Into", "IntoIterator", "Option", "Result", "Send", "String")
# Types of other crates that appear in bounds. The tests must depend on these crates.
FOREIGN = {"Bytes": "bytes::Bytes"}
# Maintained by hand: the JSON describes the default features, and `s3` adds no public name.
FEATURE_GATED = '#[cfg(feature = "wasm")]\nuse synod::jobs::wasm::Wasm as _;'

if __name__ == "__main__":
    main()
