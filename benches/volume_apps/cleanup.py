"""Makes sure that what the bench starts is removed, whenever a signal comes."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp

from testbed.differential.commands import run

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def interrupt_on_signals() -> None:
    for number in SIGNALS:
        signal.signal(number, signal.default_int_handler)


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Puts signals off until the block has ended. Only for the main thread."""
    received: list[int] = []
    handlers = {number: signal.signal(number, lambda number, _: received.append(number)) for number in SIGNALS}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if received:
            signal.raise_signal(received[0])


def run_to_end(*words: str | Path) -> str:
    """In a session of its own, since a terminal sends Ctrl-C to the whole process group."""
    with uninterrupted():
        return run("setsid", "--wait", *words)


@contextmanager
def scratch(parent: Path) -> Iterator[Path]:
    parent.mkdir(parents=True, exist_ok=True)
    folder = Path(mkdtemp(prefix="work-", dir=parent)).resolve()
    try:
        yield folder
    finally:
        run_to_end("rm", "-rf", "--one-file-system", folder)


def unmount(folder: Path) -> None:
    """Also works for a FUSE mount whose process has died, and does nothing without a mount."""
    with uninterrupted():
        mounts = run_to_end("findmnt", "--list", "--noheadings", "--output=TARGET").splitlines()
        if str(folder) in mounts:
            run_to_end("umount", "--lazy", "--no-canonicalize", folder)
