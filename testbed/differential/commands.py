"""Runs programs and waits for conditions, always with a time limit."""

import json
import os
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

# For one Docker command on a busy machine.
COMMAND_SECONDS = 120
# `pontoon dev` stops its containers before it ends.
STOP_SECONDS = 60
POLL_SECONDS = 0.3
# Above the ports of the other tests and below the kernel's ephemeral ones.
PORTS = range(32_000, 32_760)

T = TypeVar("T")


class Failure(Exception):
    """Something did not work; the message is for people."""


def run(
    *words: str | Path,
    seconds: float = COMMAND_SECONDS,
    folder: Path | None = None,
    environment: Mapping[str, str] | None = None,
    stdin: str = "",
    with_stderr: bool = False,
) -> str:
    """Returns the output of a program that has succeeded."""
    line = " ".join(map(str, words))
    stderr = subprocess.STDOUT if with_stderr else subprocess.PIPE
    try:
        done = subprocess.run(
            words,
            cwd=folder,
            env=environment,
            input=stdin.encode(),
            stdout=subprocess.PIPE,
            stderr=stderr,
            timeout=seconds,
            check=False,
        )
    except subprocess.TimeoutExpired as late:
        raise Failure(f"`{line}` took more than {seconds} s:\n{last_lines(late.stdout, late.stderr)}") from None
    except OSError as error:
        raise Failure(f"`{line}` did not start: {error}") from None
    if done.returncode != 0:
        raise Failure(f"`{line}` ended with code {done.returncode}:\n{last_lines(done.stdout, done.stderr)}")
    return done.stdout.decode(errors="replace")


def last_lines(*outputs: bytes | None) -> str:
    return "\n".join(b"".join(filter(None, outputs)).decode(errors="replace").splitlines()[-30:])


def until(what: str, seconds: float, attempt: Callable[[], T]) -> T:
    """Repeats `attempt` while it raises `Failure`, and reports the last one."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except Failure as failure:
            if time.monotonic() > deadline:
                raise Failure(f"waited {seconds} s for {what}: {failure}") from None
        time.sleep(POLL_SECONDS)


@contextmanager
def server(*words: str | Path, log: Path, environment: Mapping[str, str] | None = None) -> Iterator[None]:
    """Runs a program in the background until the block ends."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            words, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    try:
        yield
    finally:
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait(STOP_SECONDS)


def free_ports(count: int) -> int:
    """The first of `count` consecutive free ports on loopback."""
    for first in random.sample(PORTS[:-count], 100):
        with suppress(OSError), ExitStack() as sockets:
            for port in range(first, first + count):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise Failure(f"found no {count} free ports between {PORTS[0]} and {PORTS[-1]}")


def labelled(kind: str, label: str, *options: str) -> list[str]:
    """The ids of Docker's containers, networks or volumes that have a label."""
    return run("docker", kind, "ls", "--quiet", "--filter", f"label={label}", *options).split()


def running(label: str) -> list[dict[str, Any]]:
    """What `docker inspect` says of the running containers that have a label."""
    ids = labelled("container", label)
    return json.loads(run("docker", "container", "inspect", *ids)) if ids else []


def remove_labelled(label: str) -> None:
    """Removes the containers, networks and volumes that have a label."""
    if ids := labelled("container", label, "--all"):
        run("docker", "container", "rm", "--force", "--volumes", *ids)
    for kind in ("network", "volume"):
        if ids := labelled(kind, label):
            run("docker", kind, "rm", *ids)
