"""The plain folder, which the other storages extend."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from testbed.differential.commands import run


@dataclass(frozen=True)
class Updates:
    """Of a replica that is updated in steps."""

    seconds: list[float]
    failed: int


class Storage:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        """It has a subfolder for each volume."""

    def gate(self, pid: int, subnet: str, gateway: str) -> None:
        """Is called for each container after its start."""

    def settle(self) -> None:
        """Waits until the changes so far are on the disk."""
        run("sync")

    def take_updates(self) -> Updates | None:
        """The times since the last call, and all failures."""
        return None


def copy(data: Path, to: Path) -> None:
    run("cp", "-a", "--no-target-directory", data, to)


@contextmanager
def plain(data: Path, work: Path) -> Iterator[Storage]:
    copy(data, work / "source")
    yield Storage(work / "source")
