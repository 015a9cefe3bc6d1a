#!/usr/bin/env python3
"""Runs the steps of `make verify` or `make nightly`, and records the result and time of each for the commit.

usage: verify.py verify|nightly     runs those of hack/checks.toml that have not passed on this commit yet
       verify.py passed             fails unless all of `verify` have; it runs nothing

Records and logs are in ~/.cache/pontoon-verify/COMMIT, or under XDG_CACHE_HOME if that is set.
Remove that folder to run everything again.
"""

import fcntl
import json
import os
import re
import signal
import subprocess
import sys
import time
import tomllib
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# Far more than any step takes on a slow machine with empty caches.
STEP_HOURS = {"verify": 3, "nightly": 8}
# With these, a test fails instead of skipping itself.
REQUIRED = "ACME BROWSER CLOCK DISKS DOCKER GITEA HTTPWG MAIL PYTHON_TOOLS RELEASED_DATA SYSLOG"
# Advisories change without a commit, so `make advisories` checks them apart.
SKIPPED = re.compile(r"\bSKIPPED\b(?! cargo deny check advisories:).*")
# Variables that could choose another binary, run fewer tests, or let a failing one pass.
OPTIONS = re.compile(
    "PONTOON_.*|NEXTEST_.*|UPDATE_EXPECT|MAKEFLAGS"
    "|APPS|CARGO|CASES|FAULTS|FROM|FUZZ_SECONDS|MINUTES|ONLY|OPTIMIZED|PACKAGE|PLATFORMS|REAL_APPS|RELEASED"
    "|SEEDS?|SITES|SLICE"
)
RECORDS = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pontoon-verify")


@dataclass(frozen=True)
class Attempt:
    step: str
    seconds: float
    failure: str | None


def git(*words: str) -> str:
    return subprocess.run(["git", *words], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def clean_commit() -> str:
    if changes := git("status", "--porcelain"):
        sys.exit(f"verify: results count only for a commit; commit or remove these changes:\n{changes}")
    return git("rev-parse", "HEAD")


def lock() -> None:
    """Until this process ends. Two runs at once would overload the machine, and fail each other's tests."""
    RECORDS.mkdir(parents=True, exist_ok=True)
    file = os.open(RECORDS / "lock", os.O_RDWR | os.O_CREAT, 0o644)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        owner = (RECORDS / "lock").read_text()
        sys.exit(f"verify: process {owner} is already running checks on this machine; wait for it, or stop it")
    os.ftruncate(file, 0)
    os.write(file, str(os.getpid()).encode())


class Record:
    """Keeps every attempt, since a step that passes only when repeated has found a bug."""

    def __init__(self, commit: str, suite: str) -> None:
        self.folder = RECORDS / commit / suite
        self.folder.mkdir(parents=True, exist_ok=True)
        self.file = self.folder / "record.json"
        try:
            self.attempts = [Attempt(**one) for one in json.loads(self.file.read_text())] if self.file.exists() else []
        except (ValueError, TypeError) as error:
            sys.exit(f"verify: {self.file} is damaged ({error}); remove it to run all steps again")

    def add(self, attempt: Attempt) -> None:
        self.attempts.append(attempt)
        with self.file.with_suffix(".new").open("w") as new:
            json.dump([asdict(one) for one in self.attempts], new, indent=1)
            new.flush()
            os.fsync(new.fileno())
        Path(new.name).replace(self.file)

    def missing(self, steps: list[str]) -> list[str]:
        passed = {attempt.step for attempt in self.attempts if not attempt.failure}
        return [step for step in steps if step not in passed]

    def table(self) -> str:
        rows = [f"| `{one.step}` | {one.seconds / 60:.1f} | {one.failure or 'passed'} |" for one in self.attempts]
        total = f"| all | {sum(one.seconds for one in self.attempts) / 60:.1f} | |"
        return "\n".join(["| step | minutes | result |", "|---|---|---|", *rows, total])


def steps_of(suite: str) -> list[str]:
    try:
        steps = tomllib.loads((ROOT / "hack/checks.toml").read_text("utf-8-sig")).get(suite)
    except (OSError, ValueError) as error:
        sys.exit(f"verify: cannot read hack/checks.toml as TOML in UTF-8: {error}")
    if not (steps and isinstance(steps, list) and all(isinstance(step, str) and step.strip() for step in steps)):
        sys.exit(f"verify: `{suite}` in hack/checks.toml must be a list of at least one command")
    return steps


def environment() -> dict[str, str]:
    kept = ("PONTOON_RELEASED_DATA", "PONTOON_DEBIAN_MIRROR")
    own = {name: value for name, value in os.environ.items() if name in kept or not OPTIONS.fullmatch(name)}
    return own | {f"PONTOON_REQUIRE_{name}": "1" for name in REQUIRED.split()}


def run(step: str, log: Path, hours: int) -> Attempt:
    print(f"verify: {step}; its output is in {log}", flush=True)
    # The step ends with this process, even if that is killed.
    limited = ["setpriv", "--pdeathsig=TERM", "timeout", "--kill-after=60", f"{hours}h"]
    began, words = time.monotonic(), [*limited, "bash", "-o", "pipefail", "-ec", step]
    with (
        log.open("w") as out,
        subprocess.Popen(words, cwd=ROOT, env=environment(), stdin=subprocess.DEVNULL, stdout=out, stderr=out) as child,
    ):
        try:
            code = child.wait()
        finally:
            # `timeout` passes it on to the step's process group. What runs under a `timeout` of its own ends by that.
            child.terminate()
    skipped = SKIPPED.search(log.read_text(errors="replace"))
    failure = f"exit code {code}" if code else skipped and skipped[0]
    return Attempt(step, time.monotonic() - began, failure and f"FAILED: {failure}; see {log}")


def main(action: str) -> None:
    suite, commit = "verify" if action == "passed" else action, clean_commit()
    if action != "passed":
        lock()
    steps, record = steps_of(suite), Record(commit, suite)
    for step in record.missing(steps) if action != "passed" else []:
        attempt = run(step, record.folder / f"{len(record.attempts) + 1}.log", STEP_HOURS[suite])
        if git("status", "--porcelain") or git("rev-parse", "HEAD") != commit:
            sys.exit(f"verify: the checkout has changed during `{step}`, which is therefore not recorded")
        record.add(attempt)
        print(f"verify: {attempt.failure or 'passed'}", flush=True)
    if record.attempts:
        print(record.table())
    if missing := record.missing(steps):
        summary = f"verify: {len(missing)} of {len(steps)} steps have not passed on {commit}; `make {suite}` runs them:"
        sys.exit("\n  ".join([summary, *missing]))
    print(f"verify: all steps have passed on {commit}")
    for step in sorted({attempt.step for attempt in record.attempts if attempt.failure}):
        print(f"warning: `{step}` passed only when repeated; unless the machine was the cause, that is a bug to fix")


if __name__ == "__main__":
    if sys.argv[1:] not in (["verify"], ["nightly"], ["passed"]):
        print(__doc__, file=sys.stderr)
        sys.exit(0 if sys.argv[1:] in (["-h"], ["--help"]) else 2)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main(sys.argv[1])
    except KeyboardInterrupt:
        sys.exit("verify: interrupted; the same command resumes with this step")
