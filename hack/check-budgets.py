#!/usr/bin/env python3
"""Fails if Pontoon has outgrown a budget in budgets.toml, and prints the sizes that have none.

usage: hack/check-budgets.py         the packages, and the unoptimized build; the input is the output of `cargo build --message-format json`
       hack/check-budgets.py BINARY  the size of the packaged binary
"""

import json
import platform
import subprocess
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).parent.parent
MB = 1_000_000


def read(name: str) -> dict:
    return tomllib.loads((ROOT / name).read_text())


def section_bytes(file: str, prefixes: tuple[str, ...]) -> int:
    """The size of the sections with such names, in a program or in all objects of a library."""
    # It complains about the metadata in a library, and lists the objects all the same.
    listing = subprocess.run(["size", "-A", file], capture_output=True, text=True, check=False)
    rows = [line.split() for line in listing.stdout.splitlines()]
    if not any(row[:1] == ["Total"] for row in rows):
        sys.exit(f"budgets: cannot measure {file}: {listing.stderr}")
    return sum(int(row[1]) for row in rows if len(row) == 3 and row[0].startswith(prefixes))


def unoptimized_build(messages: Iterable[str]) -> dict[str, float]:
    built = [message for message in map(json.loads, messages) if message["reason"] == "compiler-artifact"]
    binary = next((one["executable"] for one in built if one["target"]["name"] == "pontoon"), None)
    if not binary:
        sys.exit("budgets: cargo has not built the binary; `make program` shows why")
    ours = [file for one in built if one["target"]["name"].startswith("pontoon_") for file in one["filenames"]]
    return {
        "our unoptimized code": sum(section_bytes(file, (".text",)) for file in ours if file.endswith(".rlib")) / MB,
        "the unoptimized binary": section_bytes(binary, (".text", ".rodata", ".data")) / MB,
    }


def print_sizes(messages: Iterable[str]) -> None:
    for name, size in unoptimized_build(messages).items():
        print(f"sizes: {name} has {size:.0f} MB")
    pages = [page for page in (ROOT / "docs").rglob("*.md") if page.parent.name not in ("decisions", "reference")]
    print(f"sizes: the manual has {sum(len(page.read_text().split()) for page in pages):,} words")


def main() -> None:
    budgets = read("budgets.toml")
    match sys.argv[1:]:
        case []:
            print_sizes(sys.stdin)
            measured = {"packages": len(read("Cargo.lock")["package"])}
        case [binary]:
            measured = {"packaged_binary": Path(binary).stat().st_size / MB}
        case _:
            sys.exit(__doc__)
    over = []
    for name, value in measured.items():
        if name != "packages" and (platform.system(), platform.machine()) != ("Linux", "x86_64"):
            print(f"SKIPPED the budget {name}: it is set for Linux on x86-64")
            continue
        print(f"budgets: {name} is {value:.4g} of {budgets[name]}")
        if value > budgets[name]:
            over.append(name)
    if over:
        sys.exit(f"budgets: {' and '.join(over)} must not grow this far; \"Staying light\" in CONTRIBUTING.md says how to find what to save")


if __name__ == "__main__":
    main()
