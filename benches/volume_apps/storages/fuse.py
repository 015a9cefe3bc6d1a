"""A folder on FUSE whose changes stream to a replica, by the program that PONTOON_MIRROR_BIN names.

It is called as `BINARY SOURCE MOUNT REPLICA [--delay-ms N] [--no-gate]`, with equal content in SOURCE and REPLICA. It
prints `ready` once it shows SOURCE at MOUNT, and then answers each of these lines with `ok`:

gate PID SUBNET GATEWAY   holds the answers of that container until earlier changes are on the replica
cut                       ends the stream to the replica for good

At the end of its input it unmounts and exits.
"""

import os
import select
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import override

from testbed.differential.commands import Failure

from ..cleanup import uninterrupted, unmount
from .base import Storage, copy

# For each line that it owes, and for its exit.
ANSWER_SECONDS = 30


def binary() -> Path:
    path = Path(os.environ.get("PONTOON_MIRROR_BIN", ""))
    if not (path.is_file() and os.access(path, os.X_OK)):
        raise Failure("the storage `fuse` needs its program: set PONTOON_MIRROR_BIN to its path")
    return path.resolve()


class Fuse(Storage):
    def __init__(self, mount: Path, replica: Path, command: list[str | Path]) -> None:
        super().__init__(mount)
        self.replica = replica
        # In a session of its own, so that Ctrl-C does not end it before the containers that use its mount.
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
        )
        assert self.process.stdin and self.process.stdout
        self.input, self.output = self.process.stdin, self.process.stdout

    def expect(self, wanted: str) -> None:
        deadline, line = time.monotonic() + ANSWER_SECONDS, b""
        while not line.endswith(b"\n"):
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self.output], [], [], left)[0]:
                raise Failure(f"the mirror did not say `{wanted}` within {ANSWER_SECONDS} s")
            if not (byte := self.output.read(1)):
                raise Failure(f"the mirror ended instead of saying `{wanted}`")
            line += byte
        if (said := line.decode(errors="replace").strip()) != wanted:
            raise Failure(f"the mirror said `{said}` instead of `{wanted}`")

    def tell(self, line: str) -> None:
        # `expect` reports its end.
        with suppress(BrokenPipeError):
            self.input.write(f"{line}\n".encode())
        self.expect("ok")

    @override
    def gate(self, pid: int, subnet: str, gateway: str) -> None:
        self.tell(f"gate {pid} {subnet} {gateway}")

    def cut(self) -> None:
        self.tell("cut")

    def end(self) -> int:
        """Its exit code."""
        self.input.close()
        try:
            return self.process.wait(ANSWER_SECONDS)
        except subprocess.TimeoutExpired:
            os.killpg(self.process.pid, signal.SIGKILL)
            return self.process.wait(ANSWER_SECONDS)
        finally:
            self.output.close()
            unmount(self.folder)


@contextmanager
def fuse(data: Path, work: Path, delay_ms: int, *, has_gate: bool = True) -> Iterator[Fuse]:
    source, mount, replica = work / "source", work / "mount", work / "replica"
    copy(data, source)
    copy(data, replica)
    mount.mkdir()
    options = [*(["--delay-ms", str(delay_ms)] if delay_ms else []), *([] if has_gate else ["--no-gate"])]
    storage = Fuse(mount, replica, [binary(), source, mount, replica, *options])
    try:
        storage.expect("ready")
        yield storage
    finally:
        with uninterrupted():
            code = storage.end()
    if code != 0:
        raise Failure(f"the mirror ended with code {code}, or was killed {ANSWER_SECONDS} s after the end of its input")
