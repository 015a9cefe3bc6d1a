"""A Btrfs subvolume whose snapshots are sent to a second file system, back to back. No answer waits for them."""

import itertools
import shlex
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import override

from testbed.differential.commands import COMMAND_SECONDS, Failure, run

from ..cleanup import run_to_end, uninterrupted, unmount
from .base import Storage, Updates, copy
from .changes import Changes, watch

# Room for a few minutes of uploads.
IMAGE_SIZE = "6G"
# How soon an idle sender notices the end.
POLL_SECONDS = 0.1
UPDATE_SECONDS = 60


@contextmanager
def file_system(mount: Path) -> Iterator[Path]:
    image = mount.with_suffix(".img")
    mount.mkdir()
    run("fallocate", "--length", IMAGE_SIZE, image)
    # Discarding would punch holes into the image.
    run("mkfs.btrfs", "--quiet", "--nodiscard", "--metadata=single", image)
    try:
        # Such a loop device goes away with its mount.
        run_to_end("mount", "-o", "loop,noatime,nodiscard", image, mount)
        # Otherwise each page is cached twice.
        run("losetup", "--direct-io=on", run("findmnt", "--noheadings", "--output=SOURCE", mount).strip())
        yield mount
    finally:
        unmount(mount)


class Btrfs(Storage):
    def __init__(self, source: Path, replica: Path) -> None:
        super().__init__(source / "volumes")
        self.source, self.replica = source, replica
        self.numbers = itertools.count()
        self.parent: Path | None = None
        self.seconds: list[float] = []
        self.failed = 0
        self.asked_to_settle, self.settled, self.ending = Event(), Event(), Event()

    def update(self) -> float:
        """The time that an answer would wait, which ends before older snapshots are deleted."""
        began = time.monotonic()
        snapshot = self.source / f"snapshot-{next(self.numbers)}"
        try:
            run("btrfs", "subvolume", "snapshot", "-r", self.folder, snapshot)
            send = ["btrfs", "--quiet", "send", *(["-p", str(self.parent)] if self.parent else []), str(snapshot)]
            pipe = f"{shlex.join(send)} | btrfs --quiet receive {shlex.quote(str(self.replica))}"
            # `timeout` ends both sides of the pipe.
            run("timeout", str(UPDATE_SECONDS), "bash", "-o", "pipefail", "-c", pipe)
            run("sync", "--file-system", self.replica)
            self.parent = snapshot
            return time.monotonic() - began
        finally:
            snapshots = [*self.source.glob("snapshot-*"), *self.replica.glob("snapshot-*")]
            if others := [each for each in snapshots if not self.parent or each.name != self.parent.name]:
                run("btrfs", "subvolume", "delete", *others)

    def follow(self, changes: Changes) -> None:
        is_behind = False
        while not self.ending.is_set():
            is_asked = self.asked_to_settle.is_set()
            if changes.wait(0 if is_behind else POLL_SECONDS) or is_behind:
                try:
                    seconds = self.update()
                    self.seconds.append(seconds)
                    is_behind = False
                except Failure as failure:
                    self.failed += 1
                    is_behind = True
                    print(f"an update failed: {failure}", file=sys.stderr)
                    self.ending.wait(POLL_SECONDS)
            if is_asked and not is_behind:
                self.asked_to_settle.clear()
                self.settled.set()

    @override
    def settle(self) -> None:
        self.settled.clear()
        self.asked_to_settle.set()
        if not self.settled.wait(COMMAND_SECONDS):
            raise Failure(f"the replica has not caught up in {COMMAND_SECONDS} s")
        super().settle()

    @override
    def take_updates(self) -> Updates:
        seconds, self.seconds = self.seconds, []
        return Updates(seconds, self.failed)


@contextmanager
def btrfs(data: Path, work: Path) -> Iterator[Btrfs]:
    with file_system(work / "source") as source, file_system(work / "replica") as replica:
        storage = Btrfs(source, replica)
        run("btrfs", "subvolume", "create", storage.folder)
        copy(data, storage.folder)
        storage.update()
        with watch(source) as changes, ThreadPoolExecutor() as pool:
            follower = pool.submit(storage.follow, changes)
            try:
                yield storage
            finally:
                with uninterrupted():
                    storage.ending.set()
                    # Each of an update's four commands has its own limit.
                    follower.result(4 * COMMAND_SECONDS)
