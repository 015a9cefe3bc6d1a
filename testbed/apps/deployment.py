"""One app of the corpus on a cluster, from its creation to its removal."""

import json
import secrets
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from testbed.differential.commands import Failure, run, until

from .browser import Browser
from .cluster import Cluster, Event
from .corpus import App, Check
from .recipe import Replace, generate

# A first deploy may have to build its runtime's images.
DEPLOY_SECONDS = 1200
# Draining takes up to 60 s, and SIGKILL follows SIGTERM after 30 s.
STOP_SECONDS = 120


class Deployment:
    def __init__(self, cluster: Cluster, app: App) -> None:
        self.cluster, self.app, self.database = cluster, app, f"{app.name}-db"
        self.source = shutil.copytree(generate(app.name, app.steps), cluster.work / app.name)
        self.logs = cluster.logs / app.name
        self.logs.mkdir(exist_ok=True)
        self.browser = Browser(f"{app.name}.localhost", cluster.tls_port, cluster.data / "https/ca.pem")
        self.edition = 1

    @property
    def marker(self) -> str:
        return f"edition-{self.edition}"

    def call(self, *words: str) -> str:
        return self.cluster.call(*words, "--app", self.app.name)

    def deploy(self) -> float:
        """Returns how many seconds it took."""
        log, began = self.logs / f"deploy-{self.edition}.log", time.monotonic()
        self.cluster.call_into(log, "deploy", self.source, "--app", self.app.name, seconds=DEPLOY_SECONDS)
        return time.monotonic() - began

    def change_one_line(self) -> None:
        old = self.marker
        self.edition += 1
        Replace(self.app.edited, old, self.marker).apply(self.source)

    def check_edition(self) -> None:
        page, marker = self.browser.page(), self.marker.encode()
        if marker not in page.body and not any(marker in self.browser.asset(link) for link in sorted(page.assets)):
            raise Failure(f"neither the page nor its assets have `{self.marker}`: {page.body[:200]!r}")

    def release_bytes(self) -> int:
        releases = json.loads(self.call("release", "list", "--output=json"))
        return next(release["bundle_size"] for release in releases if release["live"])

    def query(self, sql: str) -> str:
        return self.cluster.call("db", "connect", self.database, "--", "-Atc", sql).strip()

    def containers(self) -> list[str]:
        if not (found := self.cluster.containers(self.app.name)):
            raise Failure("the app has no running container")
        return found

    def events(self, action: str) -> list[Event]:
        ours = (event for event in self.cluster.events() if event.attributes.get("pontoon.app") == self.app.name)
        return [event for event in ours if event.action == action]

    def wait_for_exits(self, containers: list[str]) -> set[int]:
        def exit_codes() -> set[int]:
            exits = [event for event in self.events("die") if event.container in containers]
            if left := set(containers) - {event.container for event in exits}:
                raise Failure(f"{len(left)} still run")
            return {int(event.attributes["exitCode"]) for event in exits}

        return until("the servos to exit", STOP_SECONDS, exit_codes)

    def save_output(self) -> None:
        (self.logs / "servos.log").write_text(self.call("logs", "--since=2h"))

    def remove_files(self) -> None:
        def remove_volumes() -> None:
            if any(self.cluster.containers(name, "--all") for name in (self.app.name, self.database)):
                raise Failure("containers are left")
            caches = f"--filter=name=pontoon-{self.cluster.name}-cache-"
            if volumes := run("docker", "volume", "ls", "--quiet", caches).split():
                run("docker", "volume", "rm", "--force", *volumes)

        shutil.rmtree(self.source)
        until("the app's removal", STOP_SECONDS, remove_volumes)
        self.cluster.remove_images()


@contextmanager
def create(cluster: Cluster, app: App) -> Iterator[Deployment]:
    """The app with its database and secrets, ready for its first deploy."""
    deployment = Deployment(cluster, app)
    with ExitStack() as stack:
        stack.callback(deployment.remove_files)
        has_database = Check.ROW not in app.exempt
        if has_database:
            log = deployment.logs / "database.log"
            cluster.call_into(log, "db", "create", "postgres", deployment.database, seconds=DEPLOY_SECONDS)
            stack.callback(cluster.call, "db", "remove", deployment.database, "--no-backup", "--yes")
        cluster.call("app", "create", app.name)
        stack.callback(deployment.call, "app", "remove", "--yes")
        if has_database:
            deployment.call("db", "attach", deployment.database)
        for name in app.secrets:
            deployment.call("env", "set", f"{name}={secrets.token_hex(32)}")
        yield deployment
