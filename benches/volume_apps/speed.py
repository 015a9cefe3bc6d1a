"""Measures each app on each storage."""

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from testbed.differential.commands import Failure

from .apps.base import App
from .cleanup import scratch
from .containers import group
from .load import CLIENTS, Load, Request, clients
from .prepared import CACHE, prepared
from .storages.base import Storage, Updates
from .table import print_table

type OpenStorage = Callable[[Path, Path], AbstractContextManager[Storage]]

MIX = (Request.READ,) * 4 + (Request.WRITE,)
# The time of the warm-up and of each latency, as a part of the time of the mix.
SHORT_PART = 0.25
TURNS = 5
# A phase goes on until it has these, so that a slow app's median means something.
LEAST_ANSWERS = 4
POLL_SECONDS = 0.05
SECTOR_BYTES = 512
HEAD = ("app", "storage", "requests a second", "a read, ms", "a write, ms", "disk per write, kB", "an update, ms")


@dataclass(frozen=True)
class Result:
    requests_per_second: float
    read_ms: float
    write_ms: float
    kb_per_write: float | None
    updates: Updates | None

    @property
    def figures(self) -> tuple[float | None, ...]:
        return self.requests_per_second, self.read_ms, self.write_ms, self.kb_per_write


def disk_bytes(folder: Path) -> int:
    """What the whole machine has written to the folder's block device; 0 if it has none."""
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * SECTOR_BYTES if counters.exists() else 0


def phase(app: App, count: int, pattern: Sequence[Request], seconds: float) -> Load:
    deadline = time.monotonic() + seconds
    with clients(app, count, pattern) as load:
        # Each request is answered or fails within its timeout.
        while not load.failures and (time.monotonic() < deadline or len(load.latencies) < LEAST_ANSWERS):
            time.sleep(POLL_SECONDS)
    if load.failures:
        raise load.failures[0]
    return load


@dataclass
class Meter:
    """Collects the figures of one storage over several turns."""

    app: App
    storage: Storage
    rates: list[float] = field(default_factory=list)
    reads: list[float] = field(default_factory=list)
    writes: list[float] = field(default_factory=list)
    written: set[str] = field(default_factory=set)
    disk_bytes: int = 0
    update_seconds: list[float] = field(default_factory=list)

    def run(self, count: int, pattern: Sequence[Request], seconds: float) -> list[float]:
        load = phase(self.app, count, pattern, seconds)
        self.written.update(load.written)
        return load.latencies

    def take_turn(self, seconds: float) -> None:
        self.storage.settle()
        self.storage.take_updates()
        began = time.monotonic()
        self.rates.append(len(self.run(CLIENTS, MIX, seconds)) / (time.monotonic() - began))
        if updates := self.storage.take_updates():
            self.update_seconds += updates.seconds

        self.storage.settle()
        self.reads += self.run(1, [Request.READ], seconds * SHORT_PART)
        before = disk_bytes(CACHE)
        self.writes += self.run(1, [Request.WRITE], seconds * SHORT_PART)
        self.storage.settle()
        self.disk_bytes += disk_bytes(CACHE) - before

    def result(self) -> Result:
        if wrong := self.written ^ self.app.has(self.written | {"never-written"}):
            count = f"{len(wrong)} of {len(self.written)}"
            raise Failure(f"{self.app.name} is wrong about {count} writes, such as {min(wrong)}")
        last = self.storage.take_updates()
        updates = last and Updates(self.update_seconds, last.failed)
        kb = self.disk_bytes / 1000 / len(self.writes) or None
        return Result(median(self.rates), median(self.reads) * 1000, median(self.writes) * 1000, kb, updates)


def measure(kind: type[App], storages: Mapping[str, OpenStorage], seconds: float) -> dict[str, Result]:
    """The storages take turns, since a machine's speed drifts by more than they differ."""
    with ExitStack() as stack:
        meters: dict[str, Meter] = {}
        for name, open_storage in storages.items():
            work = stack.enter_context(scratch(CACHE))
            storage = stack.enter_context(open_storage(prepared(kind), work))
            meters[name] = Meter(stack.enter_context(group(kind, storage)).serve(work), storage)
            meters[name].run(CLIENTS, MIX, seconds * SHORT_PART)
        for meter in [*meters.values()] * TURNS:
            meter.take_turn(seconds / TURNS)
        return {name: meter.result() for name, meter in meters.items()}


def figure_cell(value: float | None, plain: float | None) -> str:
    if value is None:
        return ""
    text = f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
    return f"{text} ({value / plain:.2f} ×)" if plain else text


def updates_cell(updates: Updates | None) -> str:
    if not updates:
        return ""
    ms = [seconds * 1000 for seconds in updates.seconds]
    times = f"{median(ms):,.0f}, at most {max(ms):,.0f}, of {len(ms)}" if ms else "none ended"
    return f"{times}; {updates.failed} failed"


def row(app: str, storage: str, results: Mapping[tuple[str, str], Result]) -> list[str]:
    result = results[app, storage]
    plain = results.get((app, "plain")) if storage != "plain" else None
    beside = plain.figures if plain else (None,) * len(result.figures)
    return [app, storage, *map(figure_cell, result.figures, beside, strict=True), updates_cell(result.updates)]


def speed(kinds: Sequence[type[App]], storages: Mapping[str, OpenStorage], seconds: float) -> None:
    results: dict[tuple[str, str], Result] = {}
    try:
        for kind in kinds:
            print(f"measuring {kind.name}", file=sys.stderr)
            results |= {(kind.name, name): result for name, result in measure(kind, storages, seconds).items()}
    finally:
        if results:
            print_table(HEAD, (row(app, name, results) for app, name in results))
