"""Finds the differences between two observations, and decides which of them a user has been told of."""

import re
from dataclasses import dataclass

from observe import Facts
from tools import REPOSITORY

ABSENT = "(absent)"
MANUAL = "docs/deploy/compose.md"


@dataclass(frozen=True)
class Difference:
    case: str
    service: str
    fact: str
    compose: str
    pontoon: str

    def __str__(self) -> str:
        return f"{self.case}/{self.service}: {self.fact}\n    Compose: {self.compose}\n    Pontoon: {self.pontoon}"


@dataclass(frozen=True)
class Expected:
    """Regular expressions for a difference, with the text that tells of it: in a note of the deploy, or in the manual."""

    fact: str
    compose: str
    pontoon: str
    note: str = ""
    manual: str = ""
    # CASE/SERVICE
    where: str = ".*"

    def covers(self, found: Difference) -> bool:
        patterns = (self.where, self.fact, self.compose, self.pontoon)
        texts = (f"{found.case}/{found.service}", found.fact, found.compose, found.pontoon)
        return all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in zip(patterns, texts, strict=True))

    def missing_text(self, output: str) -> str | None:
        """Why the user has not been told, if so."""
        if self.note:
            is_noted = any(line.startswith("note: ") and self.note in line for line in output.splitlines())
            return None if is_noted else f"the deploy has no note with {self.note!r}"
        manual = " ".join((REPOSITORY / MANUAL).read_text().split())
        return None if self.manual and self.manual in manual else f"{MANUAL} does not say {self.manual!r}"


def differences(case: str, compose: Facts, pontoon: Facts) -> list[Difference]:
    """A service that runs on only one platform is one difference, and not one for each of its facts."""
    in_both = {service for service, fact in compose.keys() & pontoon.keys() if fact == "containers"}
    keys = sorted(key for key in compose.keys() | pontoon.keys() if key[0] in in_both or key[1] == "containers")
    pairs = [Difference(case, *key, compose.get(key, ABSENT), pontoon.get(key, ABSENT)) for key in keys]
    return [pair for pair in pairs if pair.compose != pair.pontoon]
