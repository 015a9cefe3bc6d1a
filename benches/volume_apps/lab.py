"""The apps as compose projects, and their clients, for testbed/src/lab/real_apps.rs."""

import itertools
import json
import secrets
import shutil
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from testbed.differential.commands import Failure, until

from .apps import APPS
from .apps.base import App, Container
from .client import Site
from .containers import FILES
from .image import image

# For a failover, and a database's recovery after it.
ANSWER_SECONDS = 240
# For a list of all writes.
CHECK_SECONDS = 60
# After each write, as a multiple of the app's `short_seconds`. So all five leave the lab one of two cores.
PAUSE = 0.7


def service(container: Container) -> dict[str, object]:
    fill = f"[ -e /data/.filled ] || {{ {container.fill.strip() or 'true'}; touch /data/.filled; }}"
    return {
        "image": image(),
        "command": ["sh", "-efc", f"{fill}\nexec {container.command}"],
        "restart": "always",
        "volumes": [f"{container.name}:/data", "./files:/bench:ro"],
        "ports": ["8080:8080"] if container.name == "web" else [],
    }


def write_projects(folder: Path) -> None:
    """Writes a compose project for each app, and prints the image that they need."""
    for name, kind in APPS.items():
        shutil.copytree(FILES, folder / name / "files")
        project = {
            "x-pontoon": {"replicas": 2, "failover": "auto"},
            "services": {container.name: service(container) for container in kind.containers},
            "volumes": {container.name: {} for container in kind.containers},
        }
        (folder / name / "compose.yaml").write_text(json.dumps(project))
    print(image())


@dataclass(frozen=True)
class Answer:
    id: str
    balancer: str
    sent: float
    at: float


@dataclass(frozen=True)
class Report:
    answered: int
    lost: int
    pause: float
    """The longest time without an answer since the last report, in seconds."""


class Visitors:
    """Of one app. They also keep asking the balancer of a site that is cut off, whose servo must not answer."""

    def __init__(self, kind: type[App], domain: str, folder: Path) -> None:
        self.kind, self.name, self.folder = kind, f"{kind.name}-web.{domain}", folder
        self.answers: list[Answer] = []
        self.reported = 0

    def client(self, balancer: str, seconds: float) -> App:
        return self.kind(Site(80, self.folder, seconds, balancer, self.name))

    def write(self, balancer: str, ending: Event) -> None:
        usual_seconds = 3 * self.kind.short_seconds
        app = self.client(balancer, usual_seconds)
        while not ending.wait(PAUSE * self.kind.short_seconds):
            id, sent = f"w{secrets.token_hex(8)}", time.monotonic()
            try:
                app.write(id)
            except Failure:
                # An app goes on with a request that its client has given up, and those would pile up on a busy machine.
                if time.monotonic() - sent >= app.site.seconds:
                    app.site.seconds = min(2 * app.site.seconds, CHECK_SECONDS)
                continue
            app.site.seconds = usual_seconds
            self.answers.append(Answer(id, balancer, sent, time.monotonic()))

    def report(self, balancer: str) -> Report:
        """Waits until that balancer has passed on the answer to a new write."""
        since, app = time.monotonic(), self.client(balancer, CHECK_SECONDS)

        def has_new_answer() -> None:
            if not any(one.balancer == balancer and one.sent > since for one in self.answers[self.reported :]):
                raise Failure("there is none")

        until(f"an answer of {app.name} to a write", ANSWER_SECONDS, has_new_answer)
        answers = self.answers.copy()
        ids = {one.id for one in answers}
        lost = ids - until(f"the writes of {app.name}", ANSWER_SECONDS, lambda: app.has(ids))
        times = [one.at for one in answers[self.reported :]]
        self.reported = len(answers) - 1
        return Report(len(ids), len(lost), max((end - start for start, end in itertools.pairwise(times)), default=0))


def visit(domain: str, balancers: Sequence[str]) -> None:
    """Writes to each app through each balancer. Answers each line of input, a balancer, with what is lost."""
    ending = Event()
    with TemporaryDirectory() as folder, ThreadPoolExecutor(len(APPS) * (len(balancers) + 1)) as pool:
        apps = [Visitors(kind, domain, Path(folder)) for kind in APPS.values()]
        try:
            list(pool.map(lambda app: app.client(balancers[0], CHECK_SECONDS).set_up(), apps))
            writers = [pool.submit(app.write, balancer, ending) for app in apps for balancer in balancers]
            for line in sys.stdin:
                reports = pool.map(Visitors.report, apps, itertools.repeat(line.strip()))
                print(json.dumps(dict(zip(APPS, map(asdict, reports), strict=True))), flush=True)
        finally:
            ending.set()
        for writer in writers:
            writer.result()
