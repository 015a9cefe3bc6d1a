"""Uses a deployed app. Each check raises `Failure`; later ones use what earlier ones have seen."""

import secrets
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TypeVar

from testbed.differential.commands import Failure, until

from .browser import Page, Response
from .corpus import Check
from .deployment import Deployment

BURST = 20
# Up to 40 requests a second, which leaves two cores time for the build.
LOAD_CLIENTS = 2
LOAD_PAUSE_SECONDS = 0.05
# For a line in a log, or the worker's next round.
EFFECT_SECONDS = 20
# Many servers end with SIGTERM's own code after they have shut down.
CLEAN_EXITS = {0, 143}

T = TypeVar("T")


def result_of(check: Check, value: T | None) -> T:
    if not value:
        raise Failure(f"cannot be checked, since `{check.value}` failed")
    return value


@dataclass
class Visit:
    deployment: Deployment
    first_page: Page | None = None
    first_assets: dict[str, bytes] = field(default_factory=dict)
    note: str = field(default_factory=lambda: secrets.token_hex(8))
    redeploy_seconds: float | None = None
    requests: int = 0
    slow_request: Future[Response] | None = None

    def checks(self) -> dict[Check, Callable[[], None]]:
        return {
            Check.PAGE: self.page,
            Check.ASSETS: self.assets,
            Check.FORM: lambda: self.submit(self.note),
            Check.ROW: self.row,
            Check.BURST: self.burst,
            Check.REDEPLOY: self.redeploy,
            Check.OLD_ASSETS: self.old_assets,
            Check.OLD_FORM: self.old_form,
            Check.STOP: self.stop,
            Check.LAST_REQUEST: self.last_request,
            Check.SHUTDOWN: self.shutdown,
            Check.MEMORY: self.memory,
        }

    def page(self) -> None:
        self.first_page = self.deployment.browser.page()
        self.deployment.check_edition()

    def assets(self) -> None:
        if not (links := result_of(Check.PAGE, self.first_page).assets):
            raise Failure("the page has no assets")
        self.first_assets = {link: self.deployment.browser.asset(link) for link in sorted(links)}

    def submit(self, text: str) -> None:
        if not (form := result_of(Check.PAGE, self.first_page).form):
            raise Failure("the page has no form")
        if text.encode() not in self.deployment.browser.submit(form, text).body:
            raise Failure("the page after the form does not show what was sent")

    def row(self) -> None:
        sql = f"select count(*) from notes where text = '{self.note}'"
        if self.deployment.app.has_worker:
            sql += " and processed"

        def check_count() -> None:
            if (count := self.deployment.query(sql)) != "1":
                raise Failure(f"`{sql}` gives {count}")

        until("the row", EFFECT_SECONDS, check_count)

    def burst(self) -> None:
        together = threading.Barrier(BURST, timeout=EFFECT_SECONDS)

        def request() -> None:
            together.wait()
            self.deployment.browser.get("/")

        with ThreadPoolExecutor(BURST) as pool:
            requests = [pool.submit(request) for _ in range(BURST)]
        if errors := [error for request in requests if (error := request.exception())]:
            raise Failure(f"{len(errors)} failed, the first: {errors[0]}")

    def redeploy(self) -> None:
        done, old = threading.Event(), self.deployment.containers()
        errors: list[Failure] = []

        def load() -> int:
            count = 0
            while not done.wait(LOAD_PAUSE_SECONDS):
                count += 1
                try:
                    self.deployment.browser.get("/")
                except Failure as failure:
                    errors.append(failure)
            return count

        self.deployment.change_one_line()
        with ThreadPoolExecutor(LOAD_CLIENTS) as pool:
            clients = [pool.submit(load) for _ in range(LOAD_CLIENTS)]
            try:
                self.redeploy_seconds = self.deployment.deploy()
                self.deployment.check_edition()
                self.check_clean_exits(old)
            finally:
                done.set()
        self.requests = sum(client.result() for client in clients)
        if errors:
            raise Failure(f"{len(errors)} of {self.requests} requests failed, the first: {errors[0]}")

    def old_assets(self) -> None:
        result_of(Check.REDEPLOY, self.redeploy_seconds)
        browser = self.deployment.browser
        replaced = result_of(Check.ASSETS, self.first_assets).keys() - browser.page().assets
        if not any(b"edition-1" in self.first_assets[link] for link in replaced):
            raise Failure("the changed line has renamed no asset")
        for link, content in self.first_assets.items():
            if browser.asset(link) != content:
                raise Failure(f"{link} has other content than before")

    def old_form(self) -> None:
        """It has the previous release's CSRF token, or for Next.js the id of its server action."""
        result_of(Check.REDEPLOY, self.redeploy_seconds)
        self.submit(secrets.token_hex(8))

    def stop(self) -> None:
        deployment, containers = self.deployment, self.deployment.containers()
        with ThreadPoolExecutor(1) as pool:
            if Check.LAST_REQUEST not in deployment.app.exempt:
                self.slow_request = pool.submit(deployment.browser.get, "/slow")
                self.wait_for_line("slow request began", 1)
            deployment.call("scale", "web=0", *(["worker=0"] if deployment.app.has_worker else []))
            self.check_clean_exits(containers)

    def check_clean_exits(self, containers: list[str]) -> None:
        if codes := self.deployment.wait_for_exits(containers) - CLEAN_EXITS:
            raise Failure(f"a servo exited with code {min(codes)}")

    def last_request(self) -> None:
        if (body := result_of(Check.STOP, self.slow_request).result().body) != b"done":
            raise Failure(f"it was answered with {body[:200]!r}")

    def shutdown(self) -> None:
        # Each process type has stopped twice: in the redeploy, and at the end.
        self.wait_for_line(self.deployment.app.last_line, 4 if self.deployment.app.has_worker else 2)

    def wait_for_line(self, text: str, times: int) -> None:
        def check_count() -> None:
            if (count := self.deployment.call("logs", "--grep", text).count(text)) != times:
                raise Failure(f"it is there {count} times instead of {times}")

        until(f"`{text}` in the logs", EFFECT_SECONDS, check_count)

    def memory(self) -> None:
        if not self.deployment.events("start"):
            raise Failure("Docker has reported no events of the app")
        if kills := self.deployment.events("oom"):
            raise Failure(f"a servo ran out of memory {len(kills)} times")
