"""Cuts the stream to the replica under load, and counts the answered writes that the replica lacks."""

import random
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import astuple, dataclass
from pathlib import Path

from testbed.differential.commands import Failure, until

from .apps.base import App
from .cleanup import scratch
from .containers import group
from .load import CLIENTS, Load, Request, clients
from .prepared import CACHE, prepared
from .storages.base import Storage
from .storages.fuse import Fuse
from .storages.litestream import Litestream
from .table import print_table

type OpenReplicated = Callable[[Path, Path], AbstractContextManager[Fuse | Litestream]]

ROUND_TRIP_MS = 30
# A round without answered writes would show nothing, so the time until the cut begins when there are some.
FIRST_ANSWERS_SECONDS = 30
MOST_SECONDS_UNTIL_CUT = 3.0
# A slow app gets its timeout instead. Otherwise no write could both begin and be answered after the cut.
LEAST_SECONDS_AFTER_CUT = 1.0
HEAD = ("app", "rounds", "answered writes", "of them after the cut", "lost", "of them before the cut")


@dataclass(frozen=True)
class Round:
    answered: int
    after_cut: int
    lost: int
    lost_before_cut: int
    """What a power loss would have cost."""


def check_answers(load: Load) -> None:
    if len(load.written) < CLIENTS:
        raise Failure(f"{len(load.written)} were answered; the last failure: {load.failures[-1:] or 'none'}")


def play(kind: type[App], data: Path, open_storage: OpenReplicated, seconds_until_cut: float) -> Round:
    with scratch(CACHE) as work:
        with open_storage(data, work) as storage, group(kind, storage) as running:
            app = running.serve(work)
            app.site.seconds = app.short_seconds
            with clients(app, CLIENTS, [Request.WRITE]) as load:
                until("the first writes", FIRST_ANSWERS_SECONDS, lambda: check_answers(load))
                time.sleep(seconds_until_cut)
                before_cut = set(load.written)
                storage.cut()
                time.sleep(max(LEAST_SECONDS_AFTER_CUT, app.short_seconds))
                # Once the containers are gone, their port may be someone else's.
                load.ending.set()
                running.kill()
        answered = set(load.written)
        with group(kind, Storage(storage.replica)) as running:
            lost = answered - running.serve(work).has(answered)
    return Round(len(answered), len(answered - before_cut), len(lost), len(lost & before_cut))


def loss(kinds: Sequence[type[App]], open_storage: OpenReplicated, rounds: int, seed: int) -> bool:
    """Whether no answered write was lost."""
    data = {kind: prepared(kind) for kind in kinds}
    results: dict[str, list[Round]] = {}
    try:
        for kind in kinds:
            for round_seed in range(seed, seed + rounds):
                print(f"cutting {kind.name} with seed {round_seed}", file=sys.stderr)
                seconds = random.Random(round_seed).uniform(0, MOST_SECONDS_UNTIL_CUT)
                result = play(kind, data[kind], open_storage, seconds)
                print(f"  lost {result.lost} of {result.answered}", file=sys.stderr)
                results.setdefault(kind.name, []).append(result)
    finally:
        if results:
            print_table(HEAD, (row(app, played) for app, played in results.items()))
    return not any(each.lost for played in results.values() for each in played)


def row(app: str, played: Sequence[Round]) -> list[object]:
    return [app, len(played), *map(sum, zip(*map(astuple, played), strict=True))]
