"""Docker Compose and Pontoon behind one interface."""

import os
import shutil
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from commands import (
    Failure,
    free_ports,
    labelled,
    remove_labelled,
    run,
    running,
    server,
    until,
)

# For a project of several large images on two busy cores.
UP_SECONDS = 420
DOWN_SECONDS = 90
CLUSTER_SECONDS = 120

# What `docker inspect` says.
Container = dict[str, Any]


@dataclass(frozen=True)
class Project:
    """A copy of a case. Both platforms take the project's name from its folder."""

    folder: Path
    shell: Mapping[str, str]

    @property
    def name(self) -> str:
        return self.folder.name


class Platform(Protocol):
    name: str

    def up(self, project: Project) -> str:
        """Returns what the user reads."""

    def down(self, project: Project, *options: str) -> None:
        """Returns once the containers are gone. The only option is `--volumes`."""

    def containers(self, project: Project) -> list[tuple[str, Container]]:
        """The running containers, each with the name of its service."""

    def address(self, project: Project, service: str) -> tuple[int, str]:
        """The port on loopback and the `Host` header at which a service is public."""


def plain_environment(home: Path) -> dict[str, str]:
    """Without the caller's variables, which would be interpolated or choose another cluster."""
    return {name: os.environ[name] for name in ("PATH", "DOCKER_HOST") if name in os.environ} | {"HOME": str(home)}


@dataclass(frozen=True)
class CommandLine:
    program: Path
    home: Path

    def call(self, project: Project, *words: str, seconds: float) -> str:
        variables = {**plain_environment(self.home), **project.shell}
        return run(
            self.program, *words, folder=project.folder, environment=variables, seconds=seconds, with_stderr=True
        )


class Compose(CommandLine):
    name = "Compose"

    def up(self, project: Project) -> str:
        return self.call(project, "up", "--detach", "--quiet-pull", seconds=UP_SECONDS)

    def down(self, project: Project, *options: str) -> None:
        try:
            self.call(project, "down", *options, seconds=DOWN_SECONDS)
        except Failure:
            remove_labelled(f"com.docker.compose.project={project.name}")
            raise

    def containers(self, project: Project) -> list[tuple[str, Container]]:
        found = running(f"com.docker.compose.project={project.name}")
        return [(container["Config"]["Labels"]["com.docker.compose.service"], container) for container in found]

    def address(self, project: Project, service: str) -> tuple[int, str]:
        ports = dict(self.containers(project))[service]["NetworkSettings"]["Ports"]
        if not any(ports.values()):
            raise Failure(f"{service} publishes no port")
        return next(int(bound[0]["HostPort"]) for bound in ports.values() if bound), "localhost"


@dataclass(frozen=True)
class Pontoon(CommandLine):
    port: int
    name = "Pontoon"

    def up(self, project: Project) -> str:
        return self.call(project, "deploy", "compose.yaml", seconds=UP_SECONDS)

    def down(self, project: Project, *options: str) -> None:
        def check_gone() -> None:
            if left := labelled("container", f"pontoon.group=group.{project.name}", "--all"):
                raise Failure(f"{len(left)} are left")

        self.call(project, "project", "remove", project.name, "--yes", *options, seconds=DOWN_SECONDS)
        until(f"the containers of {project.name} to go", DOWN_SECONDS, check_gone)

    def containers(self, project: Project) -> list[tuple[str, Container]]:
        prefix = f"{project.name}-"
        apps = [(container["Config"]["Labels"]["pontoon.app"], container) for container in running("pontoon.servo")]
        return [(app.removeprefix(prefix), container) for app, container in apps if app.startswith(prefix)]

    def address(self, project: Project, service: str) -> tuple[int, str]:
        return self.port, f"{project.name}-{service}.localhost"


@contextmanager
def cluster(program: Path, work: Path) -> Iterator[Pontoon]:
    """Runs `pontoon dev`, and afterwards removes what it has left in Docker."""
    home, data, log = work / "home", work / "cluster", work / "cluster.log"
    first = int(os.environ.get("PONTOON_DIFFERENTIAL_PORT") or free_ports(8))
    ports = ["--port", str(first), "--rest-port", str(first + 2), "--grpc-port", str(first + 5)]

    def check_ready() -> None:
        if "Ctrl-C" not in (said := log.read_text()):
            raise Failure(said[-2000:])

    try:
        options = ["--runtime", "docker", "--data-dir", str(data), *ports]
        with server(program, "dev", *options, log=log, environment=plain_environment(home)):
            until("the cluster", CLUSTER_SECONDS, check_ready)
            yield Pontoon(program, home, first)
    finally:
        if (kept := data / "cluster.toml").exists():
            name = tomllib.loads(kept.read_text())["cluster"]
            remove_labelled(f"pontoon.cluster={name}")
            # Where its agents keep the secrets of servos.
            for parent in ("/run/pontoon", "/dev/shm/pontoon"):
                for folder in Path(parent).glob(f"{name}-*"):
                    shutil.rmtree(folder)
