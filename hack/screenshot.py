"""Starts a cluster, fills it with the examples, and takes the README's screenshot. Needs root and Docker; looks best with fonts-inter.

usage: $(hack/browser.sh) hack/screenshot.py PONTOON [FOLDER]     FOLDER gets a picture of every page: wide and light, narrow and dark
"""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Page, expect, sync_playwright

ROOT = Path(__file__).resolve().parent.parent
PORT = 16000


class Cluster:
    """The CLI of a `pontoon dev` that lives in `home`."""

    def __init__(self, program: str, home: str) -> None:
        self.program, self.home = str(Path(program).resolve()), home
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("PONTOON_", "XDG_"))} | {"HOME": home}

    def run(self, line: str) -> str:
        return subprocess.check_output([self.program, *shlex.split(line)], cwd=ROOT, env=self.env, text=True, timeout=900)

    def sign_in(self, browser: Browser) -> Page:
        page = browser.new_context(viewport={"width": 1440, "height": 900}).new_page()
        page.goto(json.loads(self.run("dashboard -o json"))["url"])
        with page.expect_navigation():
            page.get_by_role("button", name="Sign in").click()
        return page


@contextmanager
def cluster(program: str, runtime: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as home:
        started, log = Cluster(program, home), Path(home, "log")
        line = f"dev --runtime {runtime} --port {PORT} --rest-port {PORT + 700} --grpc-port {PORT + 710}"
        with log.open("w") as output, subprocess.Popen([started.program, *line.split()], env=started.env, stdout=output, stderr=output) as dev:
            try:
                deadline = time.monotonic() + 900
                while "Ctrl-C" not in log.read_text():
                    assert dev.poll() is None and time.monotonic() < deadline, log.read_text()
                    time.sleep(0.5)
                yield started
            finally:
                dev.send_signal(signal.SIGINT)


@contextmanager
def third_host(demo: Cluster) -> Iterator[None]:
    """`pontoon dev` has hosts in only two of its three sites."""
    token, folder = json.loads(demo.run("token create --role agent -o json"))["token"], Path(demo.home, "north")
    address = json.loads(demo.run("controller list -o json"))[0]["grpc"]
    demo.run(f"agent join {address} --token {token} --name host-north --site dev.north --data-dir {folder} --ports 31000-31500")
    config = folder / "config.toml"
    config.write_text("stop_servos_on_exit = true\n" + re.sub("stop_servos_on_exit.*", "", config.read_text()))
    with subprocess.Popen([demo.program, "agent", "--config", config], stderr=subprocess.DEVNULL) as agent:
        try:
            yield
        finally:
            agent.send_signal(signal.SIGINT)


@contextmanager
def chromium() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])


def fill(demo: Cluster) -> None:
    demo.run("protect --cluster")
    for example, app, servos in [("procfile-hello", "api", 3), ("static-site", "docs", 2), ("guestbook", "shop", 2)]:
        demo.run(f"app create {app}")
        demo.run(f"deploy examples/{example} --app {app}")
        demo.run(f"scale {servos} --app {app}")
    Path(demo.home, "backups").mkdir()
    for line in [
        "db create postgres shop-db --attach shop",
        "db create valkey cache --attach api",
        "domain create www.store.localhost --app shop",
        "cron set tidy-up '0 3 * * *' 'echo tidied' --app shop",
        f"backup set {demo.home}/backups",
        "backup kit --saved",
    ]:
        demo.run(line)


def pages(page: Page, app: str) -> Iterator[str]:
    """Opens one page of each kind that links lead to, and yields its path."""
    base, seen = "://".join(urlsplit(page.url)[:2]), set()
    paths = ["/", f"/apps/{app}"]
    for path in paths:
        kind = re.sub(r"^/(hosts|sites|projects|reference|templates)/.*|\d+", r"\1", path)
        is_other_app = path.startswith("/apps/") and path.split("/")[2] != app and not path.endswith("-db/data")
        # The templates would be fetched from the internet.
        if kind in seen or is_other_app or path.endswith(("/terminal", "/files", "/download", "/templates")):
            continue
        seen.add(kind)
        response = page.goto(base + path)
        assert response and response.ok, path
        paths += page.eval_on_selector_all("a[href^='/']", "links => links.map(link => link.pathname)")
        yield path


def shoot_all(page: Page, folder: Path) -> None:
    for path in pages(page, "shop"):
        for width, scheme in [(360, "dark"), (1440, "light")]:
            page.set_viewport_size({"width": width, "height": 900})
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=folder / f"{width}{path.replace('/', '-')}.png", full_page=True)


def main() -> None:
    with cluster(sys.argv[1], "docker") as demo, third_host(demo), chromium() as browser:
        fill(demo)
        for app in ["api", "shop"]:
            demo.run(f"protect {app} --yes")
        page = demo.sign_in(browser)
        expect(page.get_by_text("No problems")).to_be_visible(timeout=180_000)
        expect(page.get_by_text("4 of 6 done")).to_be_visible(timeout=180_000)
        page.set_viewport_size({"width": 1440, "height": 860})
        page.reload()
        page.screenshot(path=ROOT / "docs/dashboard.png")
        for folder in sys.argv[2:]:
            shoot_all(page, Path(folder))


if __name__ == "__main__":
    main()
