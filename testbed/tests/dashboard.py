"""Uses the dashboard as a person would who has only a keyboard, with or without JavaScript, and checks every page with axe-core.

usage: dashboard.py LINK AXE FOLDER NAME on|off|terminal|service     FOLDER has the source of an app, which becomes NAME
"""

import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import Page, sync_playwright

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

    def until(self, text: str, patience: int = PATIENCE) -> None:
        """Waits for a text. Without JavaScript, a person loads the page again."""
        deadline = time.monotonic() + patience
        while text not in self.text():
            assert time.monotonic() < deadline, f"no {text!r} on {self.page.url}: {self.text()}"
            time.sleep(0.5)
            if not self.has_script:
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

    visitor.press("link", "New app")
    visitor.fill("Name", name)
    visitor.press("button", "Create")
    page.get_by_label("A folder with the app's source").set_input_files(folder)
    visitor.press("button", "Deploy the folder")
    visitor.until(f"Go to {name}")
    visitor.check()
    visitor.press("link", f"Go to {name}")
    visitor.until("1 of 1 ready")

    visitor.press("link", "Variables")
    visitor.fill("Name", "GREETING")
    visitor.fill("Value", MARKUP)
    visitor.press("button", "Set")
    assert MARKUP in page.locator("td pre").all_text_contents(), visitor.text()
    page.goto(f"{base}/apps/{name}/domains")
    visitor.fill("Domain", MARKUP)
    visitor.press("button", "Add")
    assert "is no domain" in visitor.text(), visitor.text()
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

    page.goto(f"{base}/apps/{name}/releases")
    visitor.until("✓ live")
    visitor.press("button", "Go back to v1")
    visitor.until("rollback to v1")
    paths = [f"/apps/{name}{tab}" for tab in ["", "/logs?text=listening", "/releases", "/variables", "/domains", "/data"]]
    for path in ["/", "/data", "/hosts", "/activity", "/tokens", "/reference", "/apps/new", "/apps/nothing", *paths]:
        page.goto(base + path)
        visitor.check()
    page.goto(f"{base}/")
    visitor.press("button", "Sign out")
    page.goto(f"{base}/hosts")
    assert page.url == f"{base}/sign-in", "the session goes on after signing out"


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
    visitor.until("The command has ended with code 3.")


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
    visitor.until(f"finished moving to {host}")
    visitor.press("link", "Detach cache")
    visitor.press("button", "Detach cache")
    visitor.press("link", "Data")
    visitor.until("✓ ready")
    visitor.check()
    visitor.press("link", "cache")
    visitor.press("link", "Destroy")
    visitor.press("button", "Destroy cache")
    visitor.until("the service was destroyed")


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
        else:
            visit(visitor, link, folder, name)
        browser.close()
    assert not problems, problems


if __name__ == "__main__":
    main()
