"""Prints the licenses of the crates that the given packages link.

Usage: cargo metadata --format-version 1 | licenses.py PACKAGE...
"""

import json
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

Json = dict[str, Any]

LICENSE_NAMES = ("license", "licence", "copying", "copyright", "notice")


def linked_crates(metadata: Json, roots: list[str]) -> list[Json]:
    """The transitive dependencies, without our own crates and those for builds or tests."""
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    ours = {packages[member]["name"]: member for member in metadata["workspace_members"]}
    pending = [ours[root] for root in roots]
    seen = set(pending)
    while pending:
        for dependency in nodes[pending.pop()]["deps"]:
            is_linked = any(kind["kind"] is None for kind in dependency["dep_kinds"])
            if is_linked and dependency["pkg"] not in seen:
                seen.add(dependency["pkg"])
                pending.append(dependency["pkg"])
    return [packages[crate] for crate in sorted(seen - set(ours.values()))]


def license_texts(crate: Json) -> set[str]:
    """Includes subfolders, where bundled C sources keep their own licenses."""
    return {
        file.read_text(encoding="utf-8", errors="replace").strip()
        for file in Path(crate["manifest_path"]).parent.rglob("*")
        if file.name.lower().startswith(LICENSE_NAMES) and file.is_file() and file.suffix != ".rs"
    }


def main() -> None:
    users: defaultdict[str, list[str]] = defaultdict(list)
    print("The programs contain Rust's standard library (MIT OR Apache-2.0) and these crates:\n")
    for crate in linked_crates(json.load(sys.stdin), sys.argv[1:]):
        name = f"{crate['name']} {crate['version']}"
        texts = license_texts(crate)
        if not texts and not crate["license"]:
            sys.exit(f"{name} has no license")
        # Without a license file, the authors are the only copyright notice.
        authors = "" if texts or not crate["authors"] else f", by {', '.join(crate['authors'])}"
        print(f"{name}: {crate['license'] or 'see below'}{authors}")
        for text in sorted(texts):
            users[text].append(name)
    for text, names in users.items():
        print(f"\n{'=' * 80}\n{', '.join(names)}\n\n{text}")


if __name__ == "__main__":
    main()
