"""Apps with databases. dashboard.py runs these."""

import re
import select
import socket
import socketserver
import tarfile
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import urlsplit

from dashboard_apps import create
from dashboard_cluster import server
from playwright.sync_api import expect
from visitor import IMAGE_PATIENCE, MARKUP, Visitor

# Several times the window of a terminal session.
ROWS = 100_000


def until_finished(visitor: Visitor, operation: str) -> None:
    visitor.until(f"Finished {operation}", IMAGE_PATIENCE)
    visitor.check()
    visitor.press("link", "Continue")


def add_database(visitor: Visitor, kind: str, name: str) -> None:
    visitor.press("link", "Data")
    visitor.press("link", "New database")
    visitor.send("Create", {"Kind": kind, "Name": name})
    until_finished(visitor, f"creating {name}")


def first_day(visitor: Visitor, folder: str) -> None:
    """From an empty cluster to an app with a database, a domain, autoscaling and an alert, with Tab, Enter and typing."""
    visitor.uses_tab = True
    create(visitor, folder, "shop")
    add_database(visitor, "PostgreSQL", "db")
    visitor.press("link", "Variables")
    visitor.sees("DATABASE_URL")
    visitor.press("link", "Domains")
    visitor.send("Add the domain", {"Domain": "www.store.localhost"})
    visitor.press("link", "Scaling")
    visitor.send("Autoscale web", {"Minimum servos": "2", "Maximum servos": "3"})
    visitor.until("2 of 2 ready")
    visitor.check()
    visitor.press("link", "Overview")
    with visitor.second_tab() as user:
        user.page.goto(visitor.page.get_by_role("link", name="www.store.localhost").get_attribute("href"))
        assert "Hello from a Procfile" in user.page.content()
    with server() as (url, posted):
        visitor.press("link", "Alerts")
        visitor.send("Add the alert", {"Name": "ops", "URL": url})
        visitor.press("link", "Continue")
        visitor.send("Test ops")
        visitor.sees("has accepted the test")
        assert posted
    visitor.check()
    visitor.press("link", "Pontoon")
    visitor.sees("4 of 6 done", "Databases db")
    visitor.check()
    visitor.uses_tab = False
    dumps_and_points_in_time(visitor)


def sql(visitor: Visitor, database: str, statement: str, result: str) -> None:
    visitor.open(f"/apps/{database}/jobs")
    visitor.send("Run", {"Command to run": f'psql -h /data -U postgres app -Atc "{statement}"'})
    visitor.until("Last exit")
    visitor.until(result, 15)


def dumps_and_points_in_time(visitor: Visitor) -> None:
    count = "select count(*) || ' rows' from t"
    rows = "".join(f"{number:064}\n" for number in range(ROWS))
    Path("good.sql").write_text(f"create table t (a text);\ncopy t from stdin;\n{rows}\\.\n")
    Path("bad.sql").write_text("create tabel t (a text);\n")
    visitor.open("/apps/db/data")
    visitor.in_dialog("Import", {"Or a dump": "bad.sql"})
    visitor.until("syntax error")
    visitor.open("/apps/db/data")
    visitor.in_dialog("Import", {"Or a dump": "good.sql"})
    until_finished(visitor, "importing into db")
    visitor.until("Restore to a point in time", IMAGE_PATIENCE)
    visitor.check()
    with visitor.page.expect_download() as download:
        visitor.page.get_by_role("button", name="Download a dump").press("Enter")
    download.value.save_as("db.dump")
    # The form takes whole seconds.
    time.sleep(1)
    before = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S")
    sql(visitor, "db", "delete from t", f"DELETE {ROWS}")
    visitor.open("/apps/db/data")
    visitor.send("Review", {"Time (UTC)": "2001-01-01T00:00:01", "Into a new database": "copy"})
    visitor.is_refused("Time (UTC)", "2001-01-01T00:00:01", "No backup has this time")
    visitor.send("Review", {"Time (UTC)": before})
    visitor.send("Restore")
    visitor.in_dialog("Cancel the operation")
    visitor.until("copy was removed again")
    visitor.open("/apps/db/data")
    visitor.send("Review", {"Time (UTC)": before, "Into a new database": "copy"})
    visitor.send("Restore")
    until_finished(visitor, "forking db into copy")
    sql(visitor, "copy", count, f"{ROWS} rows")
    visitor.open("/apps/db/data")
    visitor.in_dialog("Import", {"Or a dump": "db.dump"})
    visitor.until("tick “Replace all its data")
    assert "--replace" not in visitor.text()
    visitor.press("link", "Back to Import")
    visitor.in_dialog("Import", {"Replace all its data, if it is not empty": "on", "Or a dump": "db.dump"})
    until_finished(visitor, "importing into db")
    sql(visitor, "db", count, f"{ROWS} rows")


def service(visitor: Visitor, folder: str) -> None:
    """Takes a database without a WAL archive through every action of its page."""
    create(visitor, folder, "shop")
    add_database(visitor, "Valkey", "cache")
    visitor.open("/apps/cache/data")
    visitor.sees("shop REDIS_URL")
    visitor.send("Take a snapshot")
    visitor.until("test restore passed")
    visitor.in_dialog("Restore snapshot 1")
    visitor.until("snapshot 1 replaced it")
    visitor.check()
    visitor.in_dialog("Move the volumes")
    # The only snapshot is then on the same host as the volume, so the cluster takes another.
    visitor.until("Restore snapshot 3")
    visitor.sees("it moved to")
    visitor.in_dialog("Fork cache", {"Name of the copy": "copy"})
    until_finished(visitor, "forking cache into copy")
    visitor.open("/apps/cache/data")
    visitor.in_dialog("Rotate the password")
    # The cluster goes on without the page.
    visitor.open("/operations")
    visitor.until("rotating the password of cache done", IMAGE_PATIENCE)
    visitor.check()
    visitor.open("/apps/cache/data")
    visitor.in_dialog("Detach cache")
    visitor.until("Deployed")
    visitor.press("link", "Data")
    visitor.in_dialog("Attach a database", {"Variable": MARKUP})
    visitor.is_refused("Variable", MARKUP, "<img src=x")
    visitor.open("/data")
    visitor.check()
    visitor.open("/apps/cache/settings")
    visitor.in_dialog("Destroy cache", {"Type cache to confirm": "cache"})
    visitor.until("the service was destroyed")


def add_standby(visitor: Visitor) -> None:
    visitor.open("/apps/paired/data")
    visitor.in_dialog("Add a standby")
    until_finished(visitor, "creating paired-standby")
    visitor.until("Promote paired-standby", IMAGE_PATIENCE)


def lost_host(visitor: Visitor) -> None:
    """Follows only what the home page offers."""
    for database, button, outcome in [
        ("paired", "Promote paired-standby", "Its standby has taken over"),
        ("bare", "Give up the volume data", "State ready"),
        ("single", "Restore the newest copy", "finished restoring"),
    ]:
        visitor.open("/")
        problem = visitor.page.locator("#problems li", has_text=f"{database}: its volumes")
        visitor.open(problem.get_by_role("link", name="Recover").get_attribute("href"))
        assert "Take a snapshot" not in visitor.text()
        visitor.check()
        visitor.in_dialog(button)
        visitor.until(outcome, IMAGE_PATIENCE)
    visitor.until("State ready")


class SlowLine(socketserver.BaseRequestHandler):
    """Passes a browser's connection on, at about 300 kB/s."""

    target: tuple[str, int]

    def handle(self) -> None:
        with socket.create_connection(self.target) as controller, suppress(OSError):
            while readable := select.select([self.request, controller], [], [], IMAGE_PATIENCE)[0]:
                for source in readable:
                    if not (data := source.recv(16_384)):
                        return
                    (controller if source is self.request else self.request).sendall(data)
                    time.sleep(0.05 if source is self.request else 0)


def cancel_upload(visitor: Visitor, path: str, button: str, fields: dict[str, str], key: str) -> None:
    """Sends a dialog's form over a slow line, and closes the dialog meanwhile."""
    url = urlsplit(visitor.page.url)
    SlowLine.target = (url.hostname, url.port)
    with socketserver.ThreadingTCPServer((url.hostname, 0), SlowLine) as line, visitor.second_tab() as slow:
        line.daemon_threads = True
        threading.Thread(target=line.serve_forever, daemon=True).start()
        slow.page.goto(f"http://{url.hostname}:{line.server_address[1]}{path}")
        slow.press("button", button)
        for label, text in fields.items():
            slow.fill(label, text)
        # Not with `send`, which waits for the answer.
        slow.front().get_by_role("button", name=button).press("Enter")
        slow.page.wait_for_timeout(3_000)
        assert slow.page.locator("dialog[open] [aria-busy]").count() == 1, slow.text()
        with slow.page.expect_event("requestfailed", lambda request: request.method == "POST", timeout=10_000):
            slow.page.locator("dialog[open] .close").press(key)
        line.shutdown()


def uploads(visitor: Visitor) -> None:
    """dashboard.rs has made the database `db` and the app `files`, and looks at their data afterwards."""
    Path("large.sql").write_text("create table other ();\n" + "select 1;\n" * 3_000_000)
    Path("large").write_bytes(bytes(30_000_000))
    with tarfile.open("large.tar", "w") as archive:
        archive.add("large")
    fields = {"Replace all its data, if it is not empty": "on", "Or a dump": "large.sql"}
    cancel_upload(visitor, "/apps/db/data", "Import", fields, "Enter")
    visitor.open("/operations")
    visitor.until("importing into db")
    state = visitor.page.get_by_role("row", name="importing into db")
    expect(state).to_contain_text(re.compile("cancelled|failed", re.IGNORECASE), timeout=60_000)
    cancel_upload(visitor, "/apps/files/data", "Import into data", {"Archive": "large.tar"}, "Escape")
    visitor.open("/apps/files/data")
    visitor.send("Take a snapshot")
    visitor.until("Restore snapshot")
    visitor.open(visitor.page.locator("a[href*='files?snapshot']").first.get_attribute("href"))
    with visitor.page.expect_download() as download:
        visitor.page.get_by_role("link", name="Download all").press("Enter")
    download.value.save_as("all.tar.zst")
    visitor.open("/apps/files/data")
    visitor.in_dialog("Import into data", {"Archive": "all.tar.zst"})
    visitor.until("finished importing")


def older_version(visitor: Visitor) -> None:
    visitor.open("/apps/db/data")
    visitor.press("button", "Restore snapshot 1")
    visitor.sees("This takes db back from PostgreSQL 18 to PostgreSQL 17.")
    visitor.send("Restore snapshot 1")
    visitor.until("db has gone back from PostgreSQL 18 to PostgreSQL 17")
