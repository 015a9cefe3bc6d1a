"""Compares ways to capture the changes of a volume, with real apps in Docker containers.

speed   for each app and storage, beside a plain folder: requests a second of four clients, of which a fifth are writes,
        and the median times of a read and of a write with one client. "Disk per write" is all that the machine writes
        meanwhile, both copies included, so it needs a quiet one. An update of Btrfs is timed under the four clients;
        no answer waits for it, so the other figures of Btrfs are the best case.
loss    cuts the stream of `fuse` under load, with a round trip of 30 ms, and starts the app on the replica. It fails if
        the app lacks an answered write. With --litestream, that copies the app `sqlite` instead, without a delay.
files   large and small files without an app, and how far the replica lags behind writes that no answer follows.
        With --resources, also the memory and the processor time of `fuse`, for which one process is both the
        mirror and the replica.

`compose` and `visit` bring the same apps to the lab, for `make real-apps` and `make torture REAL_APPS=1`.

It needs root, Docker, the base images of images/build.sh, micromamba, git and btrfs-progs. The storage `fuse` needs the
program that PONTOON_MIRROR_BIN names, which `cargo build --release -p pontoon-mirror --example pair` builds. The apps'
prepared data is kept in ~/.cache/pontoon-volume-apps, and the runs use that folder's disk. Their image is
pontoon-volume-apps.
"""

import argparse
import os
import sys
from functools import partial
from pathlib import Path

from testbed.differential.commands import Failure

from . import lab
from .apps import APPS
from .cleanup import interrupt_on_signals
from .files import files
from .loss import ROUND_TRIP_MS, loss
from .speed import OpenStorage, speed
from .storages.base import plain
from .storages.btrfs import btrfs
from .storages.fuse import binary, fuse
from .storages.litestream import litestream

STORAGES = ("plain", "btrfs", "fuse")
SPEED_APPS = ("sqlite", "wordpress", "gitea", "compose")


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise ValueError(text)
    return number


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "python3 -Bm benches.volume_apps", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)

    command = commands.add_parser("speed", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    command.add_argument("--apps", nargs="+", choices=APPS, default=SPEED_APPS, help="what to measure")
    command.add_argument(
        "--storages", nargs="+", choices=(*STORAGES, "litestream"), default=STORAGES, help="for volumes"
    )
    command.add_argument("--seconds", type=positive, default=8, help="of the mix; the other phases take a quarter each")
    command.add_argument("--delay-ms", type=int, default=0, help="the round trip to the replica; only for fuse")

    command = commands.add_parser("loss", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    command.add_argument("--apps", nargs="+", choices=APPS, default=tuple(APPS), help="what to test")
    command.add_argument("--rounds", type=positive, default=3, help="cuts for each app")
    command.add_argument("--seed", type=int, default=1, help="of the first round; the others count up")
    command.add_argument("--no-gate", action="store_true", help="lets answers leave at once, which should lose some")
    command.add_argument("--litestream", action="store_true", help="uses that instead, which should lose some")

    command = commands.add_parser("files", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    command.add_argument("--delay-ms", type=int, default=0, help="the round trip to the replica")
    command.add_argument("--resources", action="store_true", help="also creates a million files")

    commands.add_parser("compose", help=lab.write_projects.__doc__).add_argument("folder", type=Path)
    command = commands.add_parser("visit", help=lab.visit.__doc__)
    command.add_argument("domain", help="the cluster's base domain")
    command.add_argument("balancers", nargs="+", help="their addresses")
    return parser.parse_args()


def main(options: argparse.Namespace) -> bool:
    if options.command == "compose":
        lab.write_projects(options.folder)
        return True
    if options.command == "visit":
        lab.visit(options.domain, options.balancers)
        return True
    if os.geteuid() != 0:
        raise Failure("this bench mounts file systems and copies other users' files: run it as root")
    if options.command != "speed" or "fuse" in options.storages:
        # Fails now, and not after the other storages' runs.
        binary()
    if options.command == "files":
        files(options.delay_ms, has_resources=options.resources)
        return True
    kinds = [APPS[name] for name in options.apps]
    if options.command == "loss":
        mirror = partial(fuse, delay_ms=ROUND_TRIP_MS, has_gate=not options.no_gate)
        return loss(kinds, litestream if options.litestream else mirror, options.rounds, options.seed)
    known: dict[str, OpenStorage] = {"plain": plain, "btrfs": btrfs, "litestream": litestream}
    known["fuse"] = partial(fuse, delay_ms=options.delay_ms)
    speed(kinds, {name: known[name] for name in options.storages}, options.seconds)
    return True


if __name__ == "__main__":
    interrupt_on_signals()
    try:
        sys.exit(0 if main(parse()) else 1)
    except Failure as failure:
        sys.exit("\n".join([str(failure), *getattr(failure, "__notes__", [])]))
    except KeyboardInterrupt:
        sys.exit("interrupted")
