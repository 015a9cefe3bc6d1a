"""Measures each app on each storage."""

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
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
# A phase goes on until it has these, so that a slow app's median means something.
LEAST_ANSWERS = 7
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


def disk_bytes(folder: Path) -> int | None:
    """What the whole machine has written to the folder's block device, if it has one."""
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * SECTOR_BYTES if counters.exists() else None


def phase(app: App, count: int, pattern: Sequence[Request], seconds: float) -> Load:
    deadline = time.monotonic() + seconds
    with clients(app, count, pattern) as load:
        # Each request is answered or fails within its timeout.
        while not load.failures and (time.monotonic() < deadline or len(load.latencies) < LEAST_ANSWERS):
            time.sleep(POLL_SECONDS)
    if load.failures:
        raise load.failures[0]
    return load


def measure(app: App, storage: Storage, seconds: float) -> Result:
    short = seconds * SHORT_PART
    warm_up = phase(app, CLIENTS, MIX, short)
    storage.settle()
    storage.take_updates()

    began = time.monotonic()
    mix = phase(app, CLIENTS, MIX, seconds)
    rate = len(mix.latencies) / (time.monotonic() - began)
    updates = storage.take_updates()

    storage.settle()
    reads = phase(app, 1, [Request.READ], short)
    before = disk_bytes(CACHE)
    writes = phase(app, 1, [Request.WRITE], short)
    storage.settle()
    after = disk_bytes(CACHE)

    written = {*warm_up.written, *mix.written, *writes.written}
    if wrong := written ^ app.has(written | {"never-written"}):
        raise Failure(f"{app.name} is wrong about {len(wrong)} of {len(written)} writes, such as {min(wrong)}")
    if updates and (later := storage.take_updates()):
        updates = Updates(updates.seconds, later.failed)
    kb = None if before is None or after is None else (after - before) / 1000 / len(writes.written)
    return Result(rate, median(reads.latencies) * 1000, median(writes.latencies) * 1000, kb, updates)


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
    data = {kind: prepared(kind) for kind in kinds}
    results: dict[tuple[str, str], Result] = {}
    try:
        for kind in kinds:
            for name, open_storage in storages.items():
                print(f"measuring {kind.name} on {name}", file=sys.stderr)
                with scratch(CACHE) as work, open_storage(data[kind], work) as storage, group(kind, storage) as running:
                    results[kind.name, name] = measure(running.serve(work), storage, seconds)
    finally:
        if results:
            print_table(HEAD, (row(app, name, results) for app, name in results))
