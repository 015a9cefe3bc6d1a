#!/usr/bin/env python3
"""Fails if a test is ignored or its file is not compiled, or if nothing runs a script of tests.

The tests must be built. No filter can lose one, since the last slice of hack/test-slow.sh takes all that are left.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TEST = re.compile(r"^\s*#\[(?:tokio::)?test\b.*\n(?:\s*(?:#\[|//).*\n)*\s*(?:pub )?(?:async )?fn (\w+)", re.MULTILINE)
SCRIPTS = ["hack/test-*.sh", ":(glob)*/test.sh", "hack/fuzz.sh", "testbed/differential/__main__.py"]


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def files(*patterns: str) -> list[str]:
    found = output("git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *patterns).splitlines()
    return [name for name in found if (ROOT / name).is_file() and not name.startswith("patches/")]


def orphaned_tests() -> list[str]:
    options = ["--locked", "--workspace", "--ignore-default-filter", "--message-format", "json", "--cargo-quiet"]
    suites = json.loads(output("cargo", "nextest", "list", *options))["rust-suites"].values()
    orphans, compiled = [], set()
    for suite in suites:
        for name, case in suite["testcases"].items():
            compiled.add((suite["cwd"], name.rpartition("::")[2]))
            if case["ignored"]:
                orphans.append(f"{suite['binary-id']} {name}: it is ignored")
    for name in files("*.rs"):
        path = ROOT / name
        package = next(str(folder) for folder in path.parents if (folder / "Cargo.toml").exists())
        missing = [test for test in TEST.findall(path.read_text()) if (package, test) not in compiled]
        orphans += [f"{name} {test}: it is not compiled; is a `mod` line missing?" for test in missing]
    return orphans


def orphaned_scripts() -> list[str]:
    callers = (ROOT / "hack/checks.toml").read_text()
    callers += output("make", "--dry-run", *re.findall(r"make ((?:test-|fuzz)[\w-]*)", callers))
    return [f"{name}: nothing runs it" for name in files(*SCRIPTS) if name.removesuffix("/__main__.py") not in callers]


if orphans := orphaned_tests() + orphaned_scripts():
    sys.exit("\n".join(["tests that never run:", *orphans]))
print("tests: each runs in `make verify` or `make nightly`")
