"""Clients that send one request after the other."""

import itertools
import secrets
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto
from threading import Event

from testbed.differential.commands import Failure

from .apps.base import App

CLIENTS = 4
# Keeps a client from spinning while the app refuses connections.
PAUSE_AFTER_FAILURE_SECONDS = 0.05


class Request(Enum):
    READ = auto()
    WRITE = auto()


@dataclass
class Load:
    latencies: list[float] = field(default_factory=list)
    """Of the answered requests, in seconds."""
    written: list[str] = field(default_factory=list)
    """The ids of the answered writes."""
    failures: list[Failure] = field(default_factory=list)
    ending: Event = field(default_factory=Event)

    def send(self, app: App, requests: Iterator[Request]) -> None:
        while not self.ending.is_set():
            began = time.monotonic()
            try:
                if next(requests) is Request.WRITE:
                    app.write(id := f"w{secrets.token_hex(8)}")
                    self.written.append(id)
                else:
                    app.read()
                self.latencies.append(time.monotonic() - began)
            except Failure as failure:
                self.failures.append(failure)
                self.ending.wait(PAUSE_AFTER_FAILURE_SECONDS)
        app.site.hang_up()


@contextmanager
def clients(app: App, count: int, pattern: Sequence[Request]) -> Iterator[Load]:
    """Each repeats the pattern, from another place in it. The block's end waits for their last requests."""
    load = Load()
    with ThreadPoolExecutor(count) as pool:
        try:
            senders = [
                pool.submit(load.send, app, itertools.islice(itertools.cycle(pattern), first, None))
                for first in range(count)
            ]
            yield load
        finally:
            load.ending.set()
    for sender in senders:
        sender.result()
