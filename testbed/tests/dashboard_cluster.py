"""The settings of a cluster, every page, and the sources of new apps. dashboard.py runs these."""

import base64
import json
import os
import signal
import subprocess
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from dashboard_apps import create, first_deploy_fails
from playwright.sync_api import expect
from visitor import IMAGE_PATIENCE, MARKUP, PATIENCE, Visitor

IMAGE = "pontoon/run-python-3.13:1"
SITE = f"image: '{IMAGE}', command: python3 -m http.server 8000, volumes: ['data:/data']"


@contextmanager
def server() -> Iterator[tuple[str, list[bytes]]]:
    """Serves the files and repositories of the current folder, and keeps what is posted. Yields its URL and that."""
    posted: list[bytes] = []

    class Handler(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            return self.git(b"") if "/.git/" in self.path else super().do_GET()

        def do_POST(self) -> None:
            posted.append(self.rfile.read(int(self.headers["Content-Length"])))
            if "/.git/" in self.path:
                self.git(posted[-1])
            else:
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")

        def git(self, body: bytes) -> None:
            path, _, query = self.path.partition("?")
            request = {"PATH_INFO": path, "QUERY_STRING": query, "REQUEST_METHOD": self.command, "CONTENT_TYPE": self.headers.get("Content-Type", "")}
            env = os.environ | request | {"GIT_PROJECT_ROOT": os.getcwd(), "GIT_HTTP_EXPORT_ALL": "1", "GIT_PROTOCOL": self.headers.get("Git-Protocol", "")}
            self.wfile.write(b"HTTP/1.0 200 OK\r\n" + subprocess.check_output(["git", "http-backend"], input=body, env=env))

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{listener.server_port}", posted
        listener.shutdown()


def settings(visitor: Visitor, folder: str, controllers: list[int]) -> None:
    visitor.until("If this fails:")
    visitor.sees("1 of 6 done", "leader")
    create(visitor, folder, "shop")
    visitor.press("link", "Settings")
    visitor.in_dialog("Change labels", {"Add or change": f"team = {MARKUP}"})
    visitor.sees(f"team {MARKUP}")
    Path("backups").mkdir()
    visitor.press("link", "Backups")
    visitor.send("Check and save", {"Destination": str(Path("backups").resolve()), "Interval": "1m"})
    visitor.is_refused("Interval", "1m", "15 minutes")
    visitor.send("Check and save", {"Interval": "1h"})
    visitor.press("link", "Continue")
    visitor.until("State stored")
    visitor.press("link", "Log drains")
    visitor.send("Add the drain", {"Name": "archive", "URL": MARKUP})
    visitor.is_refused("URL", MARKUP, "URL")
    team(visitor)
    search_and_limits(visitor)
    every_page(visitor)
    visitor.open("/apps/shop/metrics")
    expect(visitor.page.get_by_role("group", name="Servos: at most 1")).to_be_visible(timeout=150_000)
    visitor.page.get_by_role("group", name="Servos: at most 1").press("ArrowLeft")
    visitor.sees("running: 1", "v1")
    controllers_die(visitor, controllers)


def team(visitor: Visitor) -> None:
    visitor.press("link", "People")
    people = visitor.page.url
    visitor.in_dialog("Invite", {"E-mail address": "me@example.org", "Admin of the whole cluster": "on"})
    visitor.sees(people.replace("/people", "/sign-in/invitation"), "roles: cluster admin")
    visitor.press("link", "Continue")
    visitor.in_dialog("Invite", {"E-mail address": "me@example.org"})
    visitor.sees("This replaces the roles of me@example.org (cluster admin)")
    visitor.open("/people")
    visitor.in_dialog("Invite", {"E-mail address": "dev@example.org"})
    visitor.sees("this account has no role")
    visitor.send("Invite")
    visitor.press("link", "Activity")
    visitor.sees("invited me@example.org (cluster admin)", "invited dev@example.org (no role)")
    visitor.open("/projects")
    visitor.in_dialog("Create a project", {"Name": "team"})
    visitor.in_dialog("Add a member", {"E-mail address": "dev@example.org", "Role in the project": "viewer"})
    visitor.in_dialog("Change the quota", {"App limit": "2"})
    visitor.sees("dev@example.org viewer", "Apps 0 of 2")


def search_and_limits(visitor: Visitor) -> None:
    for word, page in {"deployments": "Releases", "servers": "Machines", "storage": "Data", "docs": "Manual"}.items():
        visitor.open(f"/search?q={word}")
        visitor.sees(page)
    with Path("large.zip").open("wb") as archive:
        archive.truncate(257 << 20)
    visitor.open("/apps/shop/deploy")
    visitor.fill("Or an archive", "large.zip")
    assert "may have 256M" in visitor.field("Or an archive").evaluate("field => field.validationMessage")


def every_page(visitor: Visitor) -> None:
    """All that links lead to, but one page of each machine, site and type."""
    paths, seen = ["/", "/apps/nothing", f"/search?q={MARKUP}"], set()
    for path in paths:
        kind = path.rpartition("/")[0] + "/*" if path.startswith(("/hosts/", "/sites/", "/reference/")) else path
        if kind not in seen and not path.endswith(("/terminal", "/download")):
            seen.add(kind)
            visitor.open(path)
            assert visitor.page.locator(".refusal").count() == (path == "/apps/nothing"), f"{path}: {visitor.text()}"
            visitor.check()
            # The review of an action has that action in its query.
            address = "link.pathname + (link.pathname.endsWith('/action') ? link.search.split('&back=')[0] : '')"
            paths += visitor.page.eval_on_selector_all("a[href^='/']", f"links => links.map(link => {address})")
    assert len(seen) > 40, seen


def controllers_die(visitor: Visitor, controllers: list[int]) -> None:
    """The first one serves the pages."""
    visitor.open("/")
    for pid, said in [(controllers[2], "controller down"), (controllers[1], "This controller reaches no leader")]:
        os.kill(pid, signal.SIGKILL)
        visitor.until(said)
    visitor.check()
    visitor.open("/apps/shop/domains")
    visitor.send("Add the domain", {"Domain": "kept.example.org"})
    expect(visitor.page.get_by_role("alert")).to_be_visible()
    os.kill(controllers[0], signal.SIGKILL)
    visitor.until("This page is out of date")
    visitor.send("Add the domain")
    visitor.sees("it is not known whether this was applied")
    expect(visitor.field("Domain")).to_have_value("kept.example.org")
    visitor.check()


def sources(visitor: Visitor, folder: str) -> None:
    first_deploy_fails(visitor, folder)
    compose_file(visitor)
    visitor.open("/new/image")
    visitor.page.get_by_text("More options").press("Enter")
    visitor.send("Review", {"Name": "files", "Image": IMAGE, "pontoon.toml": "[processes]\nweb = 'python3 -m http.server $PORT'"})
    visitor.send("Create and deploy")
    visitor.until("It is live at", IMAGE_PATIENCE)
    with server() as (url, _):
        template(visitor, url)
        repository(visitor, folder, url)


def project_is_deployed(visitor: Visitor) -> None:
    visitor.check()
    visitor.send("Deploy")
    visitor.until("1 of 1", IMAGE_PATIENCE)
    expect(visitor.page.locator("#outcome")).to_contain_text("done", timeout=PATIENCE * 1000)
    visitor.check()


def compose_file(visitor: Visitor) -> None:
    text = f"services: {{ site: {{ {SITE}, ports: ['80:8000'], environment: ['A=${{TITLE:?}}'], {json.dumps(MARKUP)}: 1 }} }}"
    visitor.open("/new/compose")
    visitor.send("Review", {"Project": "wiki", "Compose file": text})
    visitor.is_refused("Compose file", text, "TITLE")
    visitor.send("Review", {"Variables": "TITLE=Wiki"})
    visitor.sees("<img src=x")
    with visitor.second_tab() as other:
        other.open("/projects/wiki")
        other.sees("Not found")
    project_is_deployed(visitor)
    visitor.press("link", "Volumes and snapshots")
    Path(MARKUP).write_text("kept")
    with tarfile.open("data.tar", "w") as archive:
        archive.add(MARKUP)
    visitor.in_dialog("Import into data", {"Archive": "data.tar"})
    visitor.until("finished importing")
    visitor.send("Take a snapshot")
    # The files that the import has replaced have number 1.
    visitor.until("Restore snapshot 2")
    visitor.check()
    visitor.open(visitor.page.get_by_role("link", name="Files").first.get_attribute("href"))
    visitor.press("link", "data/")
    visitor.sees(MARKUP)
    with visitor.page.expect_download() as download:
        visitor.page.get_by_role("link", name="Download all").press("Enter")
    assert subprocess.check_output(["tar", "--zstd", "-xOf", download.value.path()]) == b"kept"


def template(visitor: Visitor, url: str) -> None:
    compose = f"services: {{ site: {{ {SITE}, environment: [SERVICE_URL_SITE_8000, 'A=${{OWNER:?}}'] }} }}"
    entry = {"compose": base64.b64encode(compose.encode()).decode(), "slogan": MARKUP, "documentation": "javascript:alert(1)"}
    Path("templates.json").write_text(json.dumps({f"notes-{number}": entry for number in range(30)}))
    visitor.open("/templates")
    visitor.in_dialog("Add a catalogue", {"Name": "own", "URL": f"{url}/templates.json"})
    visitor.press("link", "Next")
    visitor.sees("25–30 of 30", MARKUP)
    visitor.check()
    visitor.send("Filter", {"Search templates": "NOTES-17"})
    visitor.press("link", "notes-17")
    visitor.send("Review", {"OWNER": "me"})
    project_is_deployed(visitor)


def commit(folder: str) -> None:
    for command in [["init", "--initial-branch=main"], ["add", "."], ["-c", "user.name=Author", "-c", "user.email=a@example.org", "commit", "-m", MARKUP]]:
        subprocess.run(["git", *command], cwd=folder, check=True, capture_output=True)


def picked(visitor: Visitor, folder: str) -> None:
    forge, token, push_url = Path("forge").read_text().split()
    commit(folder)
    subprocess.run(["git", "push", push_url, "main"], cwd=folder, check=True, capture_output=True)
    visitor.open("/new/repository")
    visitor.press("button", "Choose from your repositories")
    visitor.send("List them", {"Start page of the forge": forge, "Access token": "wrong"})
    visitor.is_refused("Access token", "wrong", "accepts the token")
    visitor.send("List them", {"Access token": token})
    visitor.check()
    visitor.send("Review", {"Repository": f"{forge}/owner/shop.git", "Name": "shop"})
    visitor.send("Create and deploy")
    visitor.sees("The repository is connected")
    visitor.press("link", "Continue")
    visitor.until("deployed")
    visitor.sees("owner/shop")


def repository(visitor: Visitor, folder: str, url: str) -> None:
    commit(folder)
    visitor.open("/new/repository")
    visitor.send("Review", {"Name": "shop", "Repository URL": f"{url}/{Path(folder).name}/.git", "Branch": "none"})
    visitor.is_refused("Branch", "none", "no branch none")
    visitor.send("Review", {"Branch": ""})
    visitor.send("Create and deploy", {"GREETING": "hello"})
    visitor.press("link", "Continue")
    visitor.until("deployed")
    visitor.check()
    visitor.press("link", "Releases")
    visitor.sees(f"{MARKUP} (Author)")
