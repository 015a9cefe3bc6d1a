"""Uses the dashboard as a person would who has only a keyboard.

usage: dashboard.py LINK AXE FOLDER JOURNEY CONTROLLER_PID...

FOLDER has the source of an app. That needs the variable GREETING and prints it in green; with BROKEN, it prints that and exits.
"""

import sys
from pathlib import Path

import dashboard_apps as apps
import dashboard_cluster as cluster
import dashboard_data as data
from playwright.sync_api import sync_playwright
from visitor import Visitor


def main() -> None:
    link, axe, folder, journey, *controllers = sys.argv[1:]
    has_script = journey != "without-script"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        page = browser.new_context(java_script_enabled=has_script).new_page()
        problems: list[str] = []
        page.on("dialog", lambda dialog: problems.append(f"text became a script: {dialog.message}"))
        page.on("pageerror", lambda error: problems.append(f"a script failed: {error}"))
        page.on("console", lambda message: "Content Security Policy" in message.text and problems.append(message.text))
        visitor = Visitor(page, Path(axe).read_text(), has_script)
        page.goto(link)
        visitor.press("button", "Sign in")
        {
            "without-script": lambda: apps.every_day(visitor, folder, journey),
            "with-script": lambda: apps.every_day(visitor, folder, journey),
            "terminal": lambda: apps.terminal(visitor, folder),
            "settings": lambda: cluster.settings(visitor, folder, [int(pid) for pid in controllers]),
            "sources": lambda: cluster.sources(visitor, folder),
            "picked": lambda: cluster.picked(visitor, folder),
            "uploads": lambda: data.uploads(visitor),
            "older-version": lambda: data.older_version(visitor),
            "first-day": lambda: data.first_day(visitor, folder),
            "service": lambda: data.service(visitor, folder),
            "standby": lambda: data.add_standby(visitor),
            "lost-host": lambda: data.lost_host(visitor),
        }[journey]()
        browser.close()
    assert not problems, problems


if __name__ == "__main__":
    main()
