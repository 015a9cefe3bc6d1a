"""A plain folder whose SQLite database Litestream copies to another folder, with its default settings."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.differential.commands import Failure, run, server

from .base import Storage, copy

# Of the app `sqlite`.
DATABASE = "web/album.sqlite3"


def program() -> str:
    if not (path := shutil.which("litestream")):
        raise Failure("the storage `litestream` needs that program: install it from conda-forge")
    return path


class Litestream(Storage):
    def __init__(self, work: Path) -> None:
        super().__init__(work / "source")
        self.target, self.replica = work / "target", work / "replica"

    def cut(self) -> None:
        """Makes a replica of what it has copied so far."""
        copy(self.target, frozen := self.target.with_name("frozen"))
        # It copies no uploads. The replica gets them all, so that only lost rows count.
        self.replica.mkdir()
        run("cp", "-a", self.folder / "web", self.replica)
        run("rm", "-f", *(self.replica / f"{DATABASE}{end}" for end in ("", "-wal", "-shm")))
        run(program(), "restore", "-o", self.replica / DATABASE, frozen.as_uri())
        run("chown", f"--reference={self.folder / DATABASE}", self.replica / DATABASE)


@contextmanager
def litestream(data: Path, work: Path) -> Iterator[Litestream]:
    storage = Litestream(work)
    copy(data, storage.folder)
    if not (database := storage.folder / DATABASE).exists():
        raise Failure("the storage `litestream` is only for the app `sqlite`")
    with server(program(), "replicate", database, storage.target.as_uri(), log=work / "litestream.log"):
        yield storage
