"""A case is a folder in `cases/` with a compose project, and a `case.toml` with the fields of `Case`."""

import os
import shutil
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from tools import HERE

# Who owns the files of a project. Never root, which would hide that a copy has lost its owner.
OWNER = (os.getuid(), os.getgid()) if os.getuid() else (1000, 1000)


@dataclass(frozen=True)
class Check:
    """A question that only this case has. They are asked in order, so the first ones can wait for the services."""

    name: str
    service: str
    # A regular expression for the answer. With Docker Compose it must match, or the case is broken.
    finds: str
    # A script for bash in the service's container, or else a path at its public address, with a form to post.
    run: str = ""
    path: str = ""
    form: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Case:
    name: str
    # The services that keep running with Docker Compose.
    running: list[str]
    checks: list[Check] = field(default_factory=list)
    # Variables of the shell that deploys it.
    shell: dict[str, str] = field(default_factory=dict)
    # Host names to resolve, besides the running services. `{project}` is the project's name.
    names: list[str] = field(default_factory=list)
    # Files to compare, besides the mounts.
    files: list[str] = field(default_factory=list)
    # Mounts whose content is different each time, such as a database's.
    unstable: list[str] = field(default_factory=list)
    # Whether it is taken down with its volumes kept, and started again, before it is observed.
    starts_twice: bool = False

    def copy_to(self, folder: Path) -> Path:
        """Gives the files modes that do not depend on the checkout."""
        shutil.copytree(HERE / "cases" / self.name, folder, ignore=shutil.ignore_patterns("case.toml"))
        for path in [folder, *folder.rglob("*")]:
            path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)
            os.chown(path, *OWNER)
        return folder


def names() -> list[str]:
    return sorted(path.name for path in (HERE / "cases").iterdir())


def load(name: str) -> Case:
    fields = tomllib.loads((HERE / "cases" / name / "case.toml").read_text())
    checks = [Check(**check) for check in fields.pop("checks", [])]
    return Case(name=name, checks=checks, **fields)
