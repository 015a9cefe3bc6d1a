"""The volumes of an app that has been set up and stopped. Every run begins with a copy of them."""

import hashlib
import inspect
import sys
from pathlib import Path

from testbed.differential.commands import run, until

from .apps.base import START_SECONDS, App
from .cleanup import scratch
from .containers import FILES, group
from .image import image
from .storages.base import Storage

CACHE = Path.home() / ".cache/pontoon-volume-apps"


def recipe_hash(kind: type[App]) -> str:
    files = [Path(inspect.getfile(kind)), *sorted(file for file in FILES.rglob("*") if file.is_file())]
    return hashlib.sha256(b"\0".join([image().encode(), *map(Path.read_bytes, files)])).hexdigest()[:12]


def prepared(kind: type[App]) -> Path:
    """A folder with a subfolder for each volume."""
    folder = CACHE / f"{kind.name}-{recipe_hash(kind)}"
    if folder.exists():
        return folder
    print(f"setting up {kind.name}, once", file=sys.stderr)
    with scratch(CACHE) as work:
        volumes = work / "volumes"
        volumes.mkdir()
        with group(kind, Storage(volumes)) as containers:
            containers.fill_volumes()
            app = containers.start(work)
            app.set_up()
            until(f"{app.name} to answer", START_SECONDS, app.read)
            app.site.hang_up()
            containers.stop()
        run("rm", "-rf", *CACHE.glob(f"{kind.name}-*"))
        volumes.rename(folder)
    return folder
