"""Runs an app's containers on a network of their own."""

import json
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from testbed.differential.commands import Failure, labelled, run, until

from .apps.base import START_SECONDS, App, Container
from .cleanup import run_to_end, uninterrupted
from .client import Site
from .image import USER, image
from .storages.base import Storage

FILES = Path(__file__).resolve().with_name("files")
# For a clean shutdown of a database.
STOP_SECONDS = 60
LOG_LINES = 15


@dataclass(frozen=True)
class Group:
    """The containers of one app."""

    name: str
    kind: type[App]
    storage: Storage

    @property
    def label(self) -> str:
        return f"pontoon.volume-apps={self.name}"

    def name_of(self, container: Container) -> str:
        return f"{self.name}-{container.name}"

    def options(self, container: Container) -> list[str]:
        return [
            f"--label={self.label}",
            "--cap-drop=ALL",
            "--security-opt=no-new-privileges",
            f"--mount=type=bind,source={self.storage.folder / container.name},target=/data",
            f"--mount=type=bind,source={FILES},target=/bench,readonly",
        ]

    def fill_volumes(self) -> None:
        for container in self.kind.containers:
            volume = self.storage.folder / container.name
            volume.mkdir()
            os.chown(volume, USER, USER)
            if container.fill:
                script = ("sh", "-ec", container.fill)
                run_to_end("docker", "run", "--rm", "--network=none", *self.options(container), image(), *script)

    def start(self, clients_folder: Path) -> App:
        """The app may not answer yet."""
        run_to_end("docker", "network", "create", f"--label={self.label}", self.name)
        addresses = json.loads(run("docker", "network", "inspect", self.name))[0]["IPAM"]["Config"][0]
        for container in self.kind.containers:
            name = self.name_of(container)
            options = [f"--name={name}", f"--network={self.name}", f"--network-alias={container.name}"]
            if container.name == "web":
                options.append("--publish=127.0.0.1::8080")
            run_to_end("docker", "run", "-d", *options, *self.options(container), image(), *container.command.split())
            pid = int(run("docker", "inspect", "--format={{.State.Pid}}", name))
            if not pid:
                raise Failure(f"the container {container.name} ended at once")
            self.storage.gate(pid, addresses["Subnet"], addresses["Gateway"])
        port = int(run("docker", "port", f"{self.name}-web", "8080").rpartition(":")[2])
        return self.kind(Site(port, clients_folder))

    def serve(self, clients_folder: Path) -> App:
        """Starts an app that has been set up, and waits until it answers."""
        app = self.start(clients_folder)
        until(f"{app.name} to answer", START_SECONDS, app.read)
        app.site.hang_up()
        return app

    def stop(self) -> None:
        for container in reversed(self.kind.containers):
            run("docker", "stop", "-t", str(STOP_SECONDS), self.name_of(container))

    def kill(self) -> None:
        run("docker", "kill", *map(self.name_of, reversed(self.kind.containers)))

    def remove(self) -> None:
        ours = ("--quiet", f"--filter=label={self.label}")
        with uninterrupted():
            if ids := run_to_end("docker", "container", "ls", "--all", *ours).split():
                run_to_end("docker", "container", "rm", "--force", *ids)
            if ids := run_to_end("docker", "network", "ls", *ours).split():
                run_to_end("docker", "network", "rm", *ids)

    def logs(self) -> Iterator[str]:
        for name in labelled("container", self.label, "--all"):
            title = run("docker", "inspect", "--format={{.Name}}, {{.State.Status}}", name).strip("/\n")
            yield f"--- {title}\n{run('docker', 'logs', f'--tail={LOG_LINES}', name, with_stderr=True)}"


@contextmanager
def group(kind: type[App], storage: Storage) -> Iterator[Group]:
    """Removes its containers and network at the end. A failure gets their logs as notes."""
    made = Group(f"volume-apps-{secrets.token_hex(4)}", kind, storage)
    try:
        yield made
    except Failure as failure:
        for log in made.logs():
            failure.add_note(log)
        raise
    finally:
        made.remove()
