"""What the bench needs to know of an app."""

from abc import ABC, abstractmethod
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import ClassVar

from testbed.differential.commands import Failure

from ..client import Site

# For an app's start on a busy machine, with a database's recovery.
START_SECONDS = 90


@dataclass(frozen=True)
class Container:
    """It has its volume at /data, and the folder `files` at /bench."""

    name: str
    """Also that of its volume, and its host name. The one named `web` listens on port 8080."""
    command: str
    fill: str = ""
    """A shell script that fills the empty volume."""


class App(ABC):
    """A client of a running app, for several threads. What does not work raises `Failure`."""

    name: ClassVar[str]
    containers: ClassVar[tuple[Container, ...]]
    """In the order of their start."""
    short_seconds: ClassVar[float] = 0.7
    """A timeout that most writes meet under load."""

    def __init__(self, site: Site) -> None:
        self.site = site

    @abstractmethod
    def set_up(self) -> None:
        """Is called once, when the containers have just been started for the first time."""

    @abstractmethod
    def read(self) -> None:
        """Needs all containers. Its work does not grow with the number of writes."""

    @abstractmethod
    def write(self, id: str) -> None: ...

    @abstractmethod
    def has(self, ids: AbstractSet[str]) -> set[str]:
        """Those writes of which the app has every part."""

    def expect(self, path: str, text: str) -> None:
        if text not in (page := self.site.get(path)):
            raise Failure(f"{path} lacks {text!r}: {page[-500:]}")
