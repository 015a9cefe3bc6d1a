"""Measures the file system of the mirror without an app."""

import os
import time
from collections.abc import Callable
from pathlib import Path

from .cleanup import scratch
from .prepared import CACHE
from .storages.base import Storage, plain
from .storages.fuse import Fuse, fuse
from .table import print_table

LARGE_MB = 2000
SMALL_FILES = 20_000
MANY_FILES = 1_000_000
IDLE_SECONDS = 10
BACKGROUND_SECONDS = 10
BACKGROUND_PAUSE_SECONDS = 0.01


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def write_large(storage: Storage) -> None:
    block = os.urandom(1_000_000)
    with (storage.folder / "data/large").open("wb", buffering=0) as file:
        for _ in range(LARGE_MB):
            file.write(block)
        os.fsync(file.fileno())
    if isinstance(storage, Fuse):
        storage.tell("confirm")


def times(storage: Storage) -> list[str]:
    small = [storage.folder / f"data/{number}" for number in range(SMALL_FILES)]
    large = timed(lambda: write_large(storage))
    written = timed(lambda: [path.write_bytes(b"x" * 2000) for path in small])
    read = timed(lambda: [path.read_bytes() for path in small])
    return [f"{LARGE_MB / large:,.0f}", *(f"{seconds / SMALL_FILES * 1e6:.0f}" for seconds in (written, read))]


def longest_lag(storage: Fuse) -> float:
    """Appends the time to a file that nobody syncs, and looks at the last time that the replica has."""
    began, longest = time.monotonic(), 0.0
    copy = storage.replica / "data/times"
    with (storage.folder / "data/times").open("w", buffering=1) as file:
        while (now := time.monotonic()) < began + BACKGROUND_SECONDS:
            print(now, file=file)
            whole_lines = copy.read_text().split("\n")[:-1] if copy.exists() else []
            longest = max(longest, now - (float(whole_lines[-1]) if whole_lines else began))
            time.sleep(BACKGROUND_PAUSE_SECONDS)
    return longest


def megabytes(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:")) * 1024 / 1e6


def used(pid: int) -> tuple[int, int]:
    """Nanoseconds of processor time, and bytes written to disk."""
    cpu = sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))
    counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return cpu, int(counters["write_bytes"])


def print_resources(data: Path) -> None:
    with scratch(CACHE) as work, fuse(data, work, 0) as storage:
        pid = storage.process.pid
        storage.tell("confirm")
        before = used(pid)
        time.sleep(IDLE_SECONDS)
        cpu, written = (after - earlier for after, earlier in zip(used(pid), before, strict=True))
        print(f"idle: {megabytes(pid):.1f} MB, {cpu / IDLE_SECONDS / 1e7:.3f} % of a core, {written} bytes written")
        for number in range(MANY_FILES):
            folder = storage.folder / f"data/{number // 1000}"
            if number % 1000 == 0:
                folder.mkdir()
            (folder / f"upload-{number}.jpg").touch()
        storage.tell("confirm")
        print(f"after creating {MANY_FILES:,} files: {megabytes(pid):.0f} MB")


def files(delay_ms: int, *, has_resources: bool) -> None:
    with scratch(CACHE) as data:
        (data / "data").mkdir()
        with scratch(CACHE) as work, plain(data, work) as storage:
            rows = [["plain", *times(storage)]]
        with scratch(CACHE) as work, fuse(data, work, delay_ms) as mirrored:
            lag = longest_lag(mirrored)
            rows.append(["fuse", *times(mirrored)])
        print_table(("storage", "2 GB on the disks, MB/s", "writing a small file, µs", "reading it, µs"), rows)
        print(f"background writes are on the replica after at most {lag:.2f} s")
        if has_resources:
            print_resources(data)
