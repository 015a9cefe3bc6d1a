"""A `pontoon dev` with HTTPS, and what Docker reports of its containers."""

import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from testbed.differential import commands
from testbed.differential.commands import Failure, run, server, until

START_SECONDS = 120


@dataclass(frozen=True)
class Event:
    action: str
    container: str
    # Its labels, `image`, and for the action `die` also `exitCode`.
    attributes: dict[str, str]


@dataclass(frozen=True)
class Cluster:
    program: Path
    work: Path
    logs: Path
    tls_port: int

    @property
    def data(self) -> Path:
        return self.work / "cluster"

    @property
    def name(self) -> str:
        return tomllib.loads((self.data / "cluster.toml").read_text())["cluster"]

    @property
    def label(self) -> str:
        return f"pontoon.cluster={self.name}"

    @property
    def environment(self) -> dict[str, str]:
        """With the caller's proxies and certificates, but nothing that would choose another cluster."""
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("PONTOON_", "XDG_"))}
        return kept | {"HOME": str(self.work)}

    def call(self, *words: str) -> str:
        return run(self.program, *words, folder=self.work, environment=self.environment)

    def call_into(self, log: Path, *words: str | Path, seconds: float) -> None:
        """Keeps all output, also of a command that fails."""
        with log.open("wb") as output:
            try:
                subprocess.run(
                    list(map(str, [self.program, *words])),
                    cwd=self.work,
                    env=self.environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    timeout=seconds,
                    check=True,
                )
            except subprocess.SubprocessError as error:
                raise Failure(f"{error}\n{log} ends with:\n{commands.last_lines(log.read_bytes())}") from None

    def containers(self, app: str, *options: str) -> list[str]:
        return commands.labelled("container", self.label, f"--filter=label=pontoon.app={app}", "--no-trunc", *options)

    def events(self) -> list[Event]:
        *complete, _ = (self.logs / "docker-events.log").read_text().split("\n")
        found = map(json.loads, complete)
        return [Event(event["Action"], event["Actor"]["ID"], event["Actor"]["Attributes"]) for event in found]

    def blobs(self) -> dict[str, int]:
        """The sizes of the sources, bundles and layers that the controllers store, by their digests."""
        files = self.data.glob("controller-*/data/blobs/**/*")
        return {file.name: file.stat().st_size for file in files if re.fullmatch("[0-9a-f]{64}", file.name)}

    def remove_images(self) -> None:
        """Images have no label of their cluster, but their tags begin with the digest of a blob."""
        ours = tuple(f"pontoon/bundle:{digest[:12]}" for digest in self.blobs())
        for image in run("docker", "image", "ls", "--format={{.Repository}}:{{.Tag}}", "pontoon/bundle").split():
            if image.startswith(ours):
                # Docker refuses if another cluster runs the same one.
                with suppress(Failure):
                    run("docker", "image", "rm", image)

    def remove_remains(self) -> None:
        if not (self.data / "cluster.toml").exists():
            return
        commands.remove_labelled(self.label)
        self.remove_images()
        # Where its agents keep the secrets of servos.
        for parent in ("/run/pontoon", "/dev/shm/pontoon"):
            for folder in Path(parent).glob(f"{self.name}-*"):
                shutil.rmtree(folder)


@contextmanager
def start_cluster(program: Path, logs: Path) -> Iterator[Cluster]:
    if not program.is_file():
        raise Failure(f"{program} does not exist; run `make program`")
    # So that it cleans up, as after Ctrl-C.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    first = int(os.environ.get("PONTOON_APPS_PORT") or commands.free_ports(10))
    ports = [f"--port={first}", f"--tls-port={first + 2}", f"--rest-port={first + 4}", f"--grpc-port={first + 7}"]
    logs.mkdir(parents=True, exist_ok=True)
    log = logs / "cluster.log"

    def check_ready() -> None:
        if "Ctrl-C" not in (said := log.read_text()):
            raise Failure(said[-2000:])

    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pontoon-", ignore_cleanup_errors=True)))
        # A copy, since the binary may be rebuilt during a long run.
        cluster = Cluster(Path(shutil.copy(program, work / "pontoon")), work, logs, first + 2)
        stack.callback(cluster.remove_remains)
        options = ["--runtime=docker", f"--data-dir={cluster.data}", *ports]
        stack.enter_context(server(cluster.program, "dev", *options, log=log, environment=cluster.environment))
        until("the cluster", START_SECONDS, check_ready)
        filters = [f"--filter=label={cluster.label}", *(f"--filter=event={name}" for name in ("start", "oom", "die"))]
        stack.enter_context(server("docker", "events", "--format={{json .}}", *filters, log=logs / "docker-events.log"))
        yield cluster
