"""Uses the dashboard as a person would who has only a keyboard, with or without JavaScript, and checks every page with axe-core.

usage: dashboard.py LINK AXE FOLDER NAME on|off|terminal|service|project     FOLDER has the source of an app, which becomes NAME
"""

import json
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import Page, expect, sync_playwright

# It must stay text on every page.
MARKUP = "<img src=x onerror=alert(1)>\"'&amp;"
RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
PATIENCE = 60
IMAGE_PATIENCE = 400


class Visitor:
    """A browser without a mouse."""

    def __init__(self, page: Page, axe: str, has_script: bool) -> None:
        self.page, self.axe, self.has_script = page, axe, has_script

    def press(self, role: str, name: str) -> None:
        """Sets the focus on a button or link, and presses Enter."""
        target = self.page.get_by_role(role, name=name, exact=True).first
        target.focus()
        assert target.evaluate("element => element === document.activeElement"), f"{name} cannot have the focus"
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def fill(self, label: str, text: str) -> None:
        self.page.get_by_label(label, exact=True).focus()
        self.page.keyboard.press("Control+A")
        self.page.keyboard.insert_text(text)

    def until(self, text: str, patience: int = PATIENCE, reload: bool = False) -> None:
        """Waits for a text. Without JavaScript, a person loads the page again."""
        deadline = time.monotonic() + patience
        while text not in self.text():
            assert time.monotonic() < deadline, f"no {text!r} on {self.page.url}: {self.text()}"
            time.sleep(0.5)
            if reload or not self.has_script:
                self.page.reload()

    def text(self) -> str:
        return self.page.inner_text("main")

    def check(self) -> None:
        """Nothing may be wrong with the page for people with disabilities, on wide and narrow screens, light and dark."""
        if not self.has_script:
            return
        for width, scheme in [(1440, "light"), (360, "dark")]:
            self.page.set_viewport_size({"width": width, "height": 800})
            self.page.emulate_media(color_scheme=scheme)
            self.page.evaluate(self.axe)
            found = self.page.evaluate("rules => axe.run(document, {runOnly: rules}).then(result => result.violations)", RULES)
            said = [(one["id"], [node["target"] for node in one["nodes"]]) for one in found]
            assert not said, f"{self.page.url} at {width} px, {scheme}: {said}"
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, f"{self.page.url} is too wide"


def visit(visitor: Visitor, link: str, folder: str, name: str) -> None:
    page, base = visitor.page, "://".join(urlsplit(link)[:2])
    page.goto(link)
    visitor.check()
    visitor.press("button", "Sign in")
    assert page.url == f"{base}/", f"not signed in: {page.url}"
    visitor.check()
    deploy(visitor, folder, name)
    type_markup(visitor, base, name)
    promote_and_go_back(visitor, base, folder, name)
    change_what_another_has_changed(visitor, base, name)
    break_the_app(visitor, base, name)
    paths = [f"/apps/{name}{tab}" for tab in ["", "/logs", "/logs?text=listening", "/releases", "/variables", "/domains", "/data"]]
    for path in ["/", "/data", "/hosts", "/activity", "/tokens", "/reference", "/apps/new", "/apps/nothing", *paths]:
        page.goto(base + path)
        assert page.locator("main img").count() == 0, f"text became an element on {path}"
        visitor.check()
    if visitor.has_script:
        watch_updates(visitor, base, name)
    sign_out(visitor, base, name)


def deploy(visitor: Visitor, folder: str, name: str) -> None:
    page = visitor.page
    visitor.press("link", "New app")
    visitor.fill("Name", name)
    visitor.press("button", "Create")
    page.get_by_label("Or an archive").set_input_files({"name": "a.zip", "mimeType": "application/zip", "buffer": b"a letter"})
    visitor.press("button", "Deploy the archive")
    assert "archive" in page.get_by_role("alert").inner_text(), visitor.text()
    page.go_back()
    page.get_by_label("A folder with the app's source").set_input_files(folder)
    visitor.press("button", "Deploy the folder")
    visitor.until(f"Go to {name}")
    visitor.check()
    visitor.press("link", f"Go to {name}")
    visitor.until("1 of 1 ready")


def type_markup(visitor: Visitor, base: str, name: str) -> None:
    """The app prints its variable GREETING when it starts."""
    page = visitor.page
    visitor.press("link", "Variables")
    visitor.fill("Name", "GREETING")
    visitor.fill("Value", MARKUP)
    visitor.press("button", "Set")
    visitor.until("✓ done")
    visitor.check()
    visitor.press("link", "Variables")
    assert MARKUP in page.locator("td pre").all_text_contents(), visitor.text()
    visitor.press("link", "Logs")
    visitor.until(f"greeting: {MARKUP}")
    page.goto(f"{base}/apps/{name}/domains")
    visitor.fill("Certificate and intermediates, as PEM", MARKUP)
    visitor.fill("Private key, as PEM", MARKUP)
    visitor.press("button", "Upload")
    assert "PEM" in page.get_by_role("alert").inner_text(), visitor.text()
    page.goto(f"{base}/apps/{name}/domains")
    visitor.fill("Domain", MARKUP)
    visitor.press("button", "Add")
    assert "is not a valid domain" in visitor.text(), visitor.text()
    page.goto(f"{base}/apps/{name}/domains")
    visitor.fill("Domain", f"www.{name}.example.org")
    visitor.press("button", "Add")
    assert f"www.{name}.example.org" in visitor.text(), visitor.text()
    page.goto(f"{base}/tokens")
    visitor.fill("What it is for", MARKUP)
    visitor.fill("What it may do", f"deploy:{name}")
    visitor.press("button", "Create")
    visitor.press("link", "Back to the tokens")
    assert MARKUP in visitor.text(), visitor.text()


def promote_and_go_back(visitor: Visitor, base: str, folder: str, name: str) -> None:
    page = visitor.page
    page.goto(f"{base}/apps/{name}")
    visitor.until("1 of 1 ready")
    page.get_by_label("A folder with the app's source").set_input_files(folder)
    visitor.press("button", "Preview the folder")
    visitor.until("The preview is ready")
    visitor.check()
    visitor.press("link", "Promote or stop it")
    visitor.check()
    visitor.press("button", "Promote v3")
    visitor.until("✓ done")
    visitor.press("link", "Releases")
    visitor.until("Roll back to v2")
    visitor.press("button", "Roll back to v1")
    visitor.until("✓ done")
    visitor.press("link", "Releases")
    visitor.until("rollback to v1")
    # Only servos that are gone have printed it.
    page.goto(f"{base}/apps/{name}")
    visitor.until("v4")
    visitor.press("link", "Logs")
    visitor.fill("Lines that contain", "STOPPED")
    visitor.press("button", "Search")
    visitor.until("Lines found: 3.", reload=True)


def change_what_another_has_changed(visitor: Visitor, base: str, name: str) -> None:
    other = Visitor(visitor.page.context.new_page(), visitor.axe, visitor.has_script)
    for path, fields, button, refusal in [
        ("", [{"web servos": "2"}, {"web servos": "3"}], "Scale web", "has changed to 2 ×"),
        ("/variables", [{"Name": "COLOUR", "Value": value} for value in ["red", "blue"]], "Set", "Somebody has set COLOUR"),
    ]:
        for person in [other, visitor]:
            person.page.goto(f"{base}/apps/{name}{path}")
        for person, values in zip([other, visitor], fields):
            for label, value in values.items():
                person.fill(label, value)
            person.press("button", button)
        assert refusal in visitor.text(), visitor.text()
    other.until("✓ done")
    other.press("link", "Variables")
    assert "red" in other.page.locator("td pre").all_text_contents(), other.text()
    other.page.close()


def break_the_app(visitor: Visitor, base: str, name: str) -> None:
    """The app prints its variable BROKEN and exits."""
    visitor.page.goto(f"{base}/apps/{name}/variables")
    visitor.fill("Name", "BROKEN")
    visitor.fill("Value", MARKUP)
    visitor.press("button", "Set")
    visitor.until("! failed")
    assert "exited with code 3" in visitor.text() and f"broken: {MARKUP}" in visitor.text(), visitor.text()
    visitor.check()
    visitor.page.goto(f"{base}/apps/{name}")
    assert f"broken: {MARKUP}" in visitor.text(), visitor.text()
    visitor.press("link", "Releases")
    assert "! failed" in visitor.text() and "Roll back to v6" not in visitor.text(), visitor.text()
    assert "v6" in visitor.text() and "Roll back to v4" in visitor.text(), visitor.text()


def watch_updates(visitor: Visitor, base: str, name: str) -> None:
    """An update keeps the focus, and a page that gets none says so."""
    page = visitor.page
    page.goto(f"{base}/apps/{name}/logs")
    output = page.get_by_role("region", name="Output")
    output.focus()
    before = output.element_handle()
    page.wait_for_function("old => !old.isConnected", arg=before)
    expect(output).to_be_focused()
    page.context.set_offline(True)
    visitor.until("This page is out of date")
    page.context.set_offline(False)
    expect(page.locator("#stale")).to_be_hidden(timeout=PATIENCE * 1000)


def sign_out(visitor: Visitor, base: str, name: str) -> None:
    """Pages that are still open learn of it, and a copy of the cookie is worthless."""
    page, context = visitor.page, visitor.page.context
    other = Visitor(context.new_page(), visitor.axe, visitor.has_script)
    other.page.goto(f"{base}/apps/{name}")
    cookies = context.cookies()
    page.goto(f"{base}/")
    visitor.press("button", "Sign out")
    if other.has_script:
        other.page.wait_for_url("**/sign-in*")
    else:
        other.press("button", "Restart")
    assert "Your session has expired" in other.text(), other.text()
    context.add_cookies(cookies)
    page.goto(f"{base}/hosts")
    assert page.url.startswith(f"{base}/sign-in"), "the session goes on after signing out"


def use_terminal(visitor: Visitor, link: str, name: str) -> None:
    """Types a command into a servo, and leaves the terminal with the keyboard."""
    page, base = visitor.page, "://".join(urlsplit(link)[:2])
    page.goto(link)
    visitor.press("button", "Sign in")
    page.goto(f"{base}/apps/{name}")
    page.get_by_role("link", name="Terminal").first.focus()
    page.keyboard.press("Enter")
    visitor.until("Connected.")
    page.keyboard.type("echo $((40 + 2)) in $PWD\n")
    visitor.until("42 in /app")
    page.keyboard.press("F6")
    assert page.evaluate("document.activeElement.id") == "leave", "F6 does not leave the terminal"
    visitor.check()
    page.locator("#terminal textarea").focus()
    page.keyboard.type("exit 3\n")
    visitor.until("The command exited with code 3.")


def use_service(visitor: Visitor, link: str, name: str) -> None:
    """Creates a service, attaches it to the app, and takes it through every action of its page."""
    page = visitor.page
    page.goto(link)
    visitor.press("button", "Sign in")
    visitor.press("link", "Data")
    page.get_by_label("Kind").select_option("valkey")
    visitor.fill("Name", "cache")
    visitor.press("button", "Create")
    visitor.until("✓ ready", IMAGE_PATIENCE)
    visitor.fill("Variable", MARKUP)
    visitor.press("button", "Attach")
    assert "<img src=x" in visitor.text(), visitor.text()
    page.go_back()
    page.reload()
    visitor.check()
    visitor.fill("Variable", "CACHE_URL")
    visitor.press("button", "Attach")
    visitor.until("✓ done")
    page.goto(page.url.split("/apps/")[0] + "/apps/cache/data")
    visitor.until(f"Attached to {name} as CACHE_URL")
    visitor.press("button", "Take a snapshot")
    visitor.until("test restore passed")
    visitor.press("link", "Restore 1")
    visitor.check()
    visitor.press("button", "Restore snapshot 1")
    visitor.until("snapshot 1 replaced it")
    visitor.check()
    host = page.get_by_label("Move to another host").input_value()
    visitor.press("button", "Move")
    visitor.press("button", f"Move to {host}")
    visitor.until(f"it moved to {host}")
    # The only snapshot is now on the same host as the volume.
    visitor.until("finished taking a snapshot")
    visitor.press("link", "Detach cache")
    visitor.press("button", "Detach cache")
    visitor.press("link", "Data")
    visitor.until("✓ ready")
    visitor.check()
    visitor.press("link", "cache")
    visitor.press("link", "Destroy")
    visitor.press("button", "Destroy cache")
    visitor.until("the service was destroyed")


def use_project(visitor: Visitor, link: str) -> None:
    """Pastes a compose file that is refused, and then one that works."""
    page = visitor.page
    label = "A compose file that needs no other files"
    site = "image: pontoon/run-python-3.13:1, command: python3 -m http.server 8000, ports: ['80:8000'], volumes: ['data:/data']"
    page.goto(link)
    visitor.press("button", "Sign in")
    visitor.press("link", "Projects")
    visitor.check()
    visitor.fill("Name of the project", "wiki")
    visitor.press("button", "Continue")
    visitor.fill(label, f"services: {{ site: {{ image: {json.dumps(MARKUP)} }} }}")
    visitor.press("button", "Deploy the text")
    assert "<img src=x" in page.get_by_role("alert").inner_text(), visitor.text()
    page.go_back()
    visitor.fill(label, f"services: {{ site: {{ {site}, {json.dumps(MARKUP)}: 1 }} }}")
    visitor.press("button", "Deploy the text")
    assert "<img src=x" in visitor.text(), visitor.text()
    visitor.check()
    visitor.press("link", "Follow it")
    visitor.until("1 of 1", IMAGE_PATIENCE)
    expect(page.locator("#outcome")).to_contain_text("done", timeout=PATIENCE * 1000)
    visitor.check()
    visitor.press("link", "Volumes and snapshots")
    visitor.check()
    visitor.press("button", "Take a snapshot")
    visitor.until("finished taking a snapshot")


def main() -> None:
    link, axe, folder, name, script = sys.argv[1:]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        # axe-core is no part of the page, so its content policy would refuse it.
        page = browser.new_context(java_script_enabled=script != "off", bypass_csp=True).new_page()
        problems: list[str] = []
        page.on("dialog", lambda dialog: problems.append(f"text became a script: {dialog.message}"))
        page.on("pageerror", lambda error: problems.append(f"a script failed: {error}"))
        visitor = Visitor(page, Path(axe).read_text(), script != "off")
        if script == "terminal":
            use_terminal(visitor, link, name)
        elif script == "service":
            use_service(visitor, link, name)
        elif script == "project":
            use_project(visitor, link)
        else:
            visit(visitor, link, folder, name)
        browser.close()
    assert not problems, problems


if __name__ == "__main__":
    main()
