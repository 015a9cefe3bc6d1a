"""What people do with an app every day. dashboard.py runs it with and without JavaScript."""

from pathlib import Path

from playwright.sync_api import expect
from visitor import MARKUP, Visitor

# It is no variable's whole value, since those are hidden in the last lines of a failure.
LAST_WORDS = MARKUP.replace("alert(1)", "alert(2)")


def every_day(visitor: Visitor, folder: str, name: str) -> None:
    create(visitor, folder, name)
    for step in [domains, cron, maintenance, two_people, failed_deploy]:
        step(visitor, name)
    preview_and_rollback(visitor, folder, name)
    if visitor.has_script:
        updates(visitor, name)
        two_forms(visitor, name)
    session_ends(visitor, name)
    visitor.open(f"/apps/{name}/settings")
    visitor.in_dialog(f"Destroy {name}", {f"Type {name} to confirm": "other"})
    visitor.is_refused(f"Type {name} to confirm", "other", "will no longer answer")
    visitor.check()
    visitor.send(f"Destroy {name}", {f"Type {name} to confirm": name})
    visitor.sees(f"Destroyed {name}", "There are no apps yet")
    visitor.open(f"/apps/{name}")
    visitor.sees("Open the trash")


def create(visitor: Visitor, folder: str, name: str) -> None:
    again = {} if visitor.has_script else {"Folder": folder}
    Path(folder, ".dockerignore").write_text("plans.md")
    Path(folder, "plans.md").touch()
    visitor.press("link", "New app")
    visitor.press("link", "Folder or archive")
    visitor.send("Review", {"Name": MARKUP, "Folder": folder})
    visitor.is_refused("Name", MARKUP, "name")
    visitor.send("Review", {"Name": name} | again)
    visitor.sees("Detected by", "exec perl server.pl", "left out: plans.md")
    visitor.check()
    visitor.send("Create and deploy", {"GREETING": MARKUP} | again)
    visitor.until("It is live at")


def first_deploy_fails(visitor: Visitor, folder: str) -> None:
    visitor.open("/new/folder")
    visitor.page.get_by_text("More options").press("Enter")
    visitor.send("Review", {"Name": "late", "Folder": folder, "Variables": "GREETING=hello\nBROKEN=yes"})
    visitor.send("Create and deploy")
    visitor.until("Save and retry")
    visitor.send("Save and retry", {"Health check": "up"})
    visitor.is_refused("Health check", "up", "must be a path")
    visitor.check()
    visitor.send("Save and retry", {"Remove variables": "BROKEN", "Health check": "/"})
    visitor.until("It is live at")
    visitor.open("/apps/late/settings")
    visitor.sees("(stored setting)")
    visitor.send("Save the settings", {"Health check": ""})
    visitor.until("It is live at")


def set_variables(visitor: Visitor, text: str) -> None:
    visitor.send("Review", {"Add or change": text})
    visitor.send("Apply the changes")


def domains(visitor: Visitor, name: str) -> None:
    visitor.press("link", "Domains")
    visitor.send("Add the domain", {"Domain": MARKUP})
    visitor.is_refused("Domain", MARKUP, "is more than one domain")
    visitor.send("Add the domain", {"Domain": f"https://{name}.example.org/"})
    visitor.sees("Added the domain", f"{name}.example.org A ")
    visitor.check()
    visitor.press("link", "Continue")
    visitor.check()
    visitor.in_dialog(f"Remove {name}.example.org")
    visitor.sees("no domain of its own")


def cron(visitor: Visitor, _: str) -> None:
    visitor.press("link", "Jobs")
    visitor.in_dialog("Add a job", {"Name": "tidy", "Schedule": "often", "Command": f"echo $((6 * 7)) tidied # {MARKUP}"})
    visitor.is_refused("Schedule", "often", "schedule")
    visitor.send("Add a job", {"Schedule": "@daily"})
    visitor.send("Run now tidy")
    visitor.until("succeeded")
    visitor.press("link", "Output")
    visitor.until("42 tidied")


def maintenance(visitor: Visitor, name: str) -> None:
    visitor.open(f"/apps/{name}")
    url = visitor.page.locator("#summary a").first.get_attribute("href")
    visitor.press("link", "Traffic")
    visitor.press("button", "Turn on maintenance mode")
    visitor.sees("No request reaches the app")
    for button, status in [("Turn on maintenance mode", 503), ("Turn off maintenance mode", 200)]:
        visitor.send(button)
        with visitor.second_tab() as user:
            assert any(user.page.goto(url).status == status for _ in range(200)), status


def two_people(visitor: Visitor, name: str) -> None:
    """The second one is told, keeps the input, and can then send it knowingly."""
    for tab, label, untouched, button, saved in [
        ("scaling", "Servos", {}, "Scale web", "3 servos"),
        ("traffic", "Requests per second and client", {"Largest request body": "5M"}, "Save the settings", "Saved the traffic settings"),
    ]:
        visitor.open(f"/apps/{name}/{tab}")
        visitor.fill(label, "3")
        with visitor.second_tab() as other:
            other.send(button, {label: "2"} | untouched)
        visitor.send(button)
        visitor.sees("Saved meanwhile: 2")
        visitor.send(button)
        visitor.sees(saved)
        assert {one: visitor.field(one).input_value() for one in untouched} == untouched
    visitor.open(f"/apps/{name}/variables")
    visitor.send("Review", {"Add or change": "# pasted\nPORT=80\nCOLOUR=blue\nSIZE='a b'"})
    visitor.sees("COLOUR added", "SIZE added", "PORT is skipped")
    visitor.check()
    with visitor.second_tab() as other:
        set_variables(other, "COLOUR=red")
        other.until("Deployed")
    visitor.send("Apply the changes")
    visitor.sees("somebody else has changed the variables")
    visitor.send("Review")
    visitor.sees("COLOUR changed")
    visitor.send("Apply the changes")
    visitor.until("Deployed")
    visitor.press("link", "Releases")
    visitor.sees("variables added: SIZE variables changed: COLOUR")


def failed_deploy(visitor: Visitor, name: str) -> None:
    visitor.press("link", "Variables")
    set_variables(visitor, "SLOW=50")
    visitor.in_dialog("Cancel the deploy")
    visitor.sees("cancelled", "The live release is v3")
    visitor.press("link", "Variables")
    set_variables(visitor, f"BROKEN=-{LAST_WORDS}")
    visitor.until("Failed")
    visitor.sees("exited with code 3", f"broken: {LAST_WORDS}")
    visitor.check()
    visitor.open(f"/apps/{name}")
    visitor.sees(f"broken: {LAST_WORDS}")
    visitor.check()
    visitor.press("link", "Releases")
    assert "v5 failed" in visitor.text() and "to v5" not in visitor.text(), visitor.text()


def preview_and_rollback(visitor: Visitor, folder: str, name: str) -> None:
    visitor.press("link", "Deploy")
    visitor.send("Deploy the files", {"Folder": folder, "As a preview, beside the live release": "on"})
    visitor.until("Preview ready")
    visitor.press("link", "Promote or stop it")
    visitor.check()
    visitor.press("button", "Set share v6")
    with visitor.second_tab() as other:
        other.in_dialog("Set share v6", {"Percent of the requests": "10"})
    visitor.send("Set share v6", {"Percent of the requests": "20"})
    visitor.sees("Saved meanwhile: 10")
    visitor.send("Set share v6")
    visitor.sees("20%")
    for button, state in [("Promote v6", "Deployed"), ("Roll back to v1", "Rolled back")]:
        visitor.in_dialog(button)
        visitor.until(state)
        visitor.press("link", "Releases")
    visitor.sees("v7 live rollback to v1")
    # Only servos that are gone have printed it.
    visitor.open(f"/apps/{name}/logs")
    visitor.send("Filter", {"Lines that contain": "BROKEN:"})
    visitor.until(f"broken: {LAST_WORDS}", reload=True)
    assert "greeting" not in visitor.text()
    visitor.page.get_by_text("Servo and time").press("Enter")
    visitor.send("Filter", {"Until (UTC)": "2001-01-01T00:00:01"})
    visitor.sees("Lines found: 0.")


def updates(visitor: Visitor, name: str) -> None:
    page = visitor.page
    page.keyboard.press("Control+K")
    page.keyboard.type(f"{name} logs")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    expect(page.locator(".log .ansi-2").first).to_have_text(MARKUP)
    with visitor.second_tab() as other:
        other.press("link", "Variables")
        other.page.get_by_role("button", name="Edit GREETING").press("Enter")
        other.send("Review")
        other.sees("This would change nothing")
        set_variables(other, "GREETING=later")
        visitor.until("greeting: later")
        lines = page.locator(".log > div").all_inner_texts()
        assert len(lines) == len(set(lines)), lines
        visitor.press("link", "Domains")
        visitor.fill("Domain", "half-typed")
        # Without the timer, only an event can bring the change.
        page.evaluate("performance.now = () => 0")
        other.press("link", "Domains")
        other.send("Add the domain", {"Domain": "other.example.org"})
    visitor.until("other.example.org")
    expect(visitor.field("Domain")).to_be_focused()
    expect(visitor.field("Domain")).to_have_value("half-typed")


def two_forms(visitor: Visitor, name: str) -> None:
    """One is sent while the other has input."""
    visitor.open(f"/apps/{name}/traffic")
    visitor.fill("Requests per second and client", "77")
    visitor.in_dialog("Turn on maintenance mode")
    visitor.send("Turn off maintenance mode")
    visitor.send("Save the settings")
    visitor.sees("Saved the traffic settings")
    expect(visitor.field("Requests per second and client")).to_have_value("77")
    visitor.press("link", "Scaling")
    visitor.fill("Maximum servos", "6")
    visitor.send("Scale web", {"Memory per servo": "200M"})
    expect(visitor.field("Maximum servos")).to_have_value("6")
    visitor.press("link", "See the outcome")
    visitor.until("Deployed")


def session_ends(visitor: Visitor, name: str) -> None:
    """In the middle of a form. A copy of the cookie is then worthless."""
    visitor.open("/tokens")
    visitor.send("Create the token", {"What it is for": MARKUP, "What it may do": "admin"})
    token, cookies = visitor.page.inner_text("pre"), visitor.page.context.cookies()
    visitor.press("link", "Continue")
    visitor.sees(MARKUP)
    visitor.open(f"/apps/{name}/domains")
    visitor.fill("Domain", "late.example.org")
    with visitor.second_tab() as other:
        other.send("Sign out")
        visitor.page.context.add_cookies(cookies)
        visitor.send("Add the domain")
        visitor.sees("Your session has expired, so nothing was changed")
        other.send("Sign in", {"API token": token})
    visitor.send("Add the domain" if visitor.has_script else "Send again")
    visitor.sees("Added the domain", "late.example.org")


def terminal(visitor: Visitor, folder: str) -> None:
    """Types a command into a servo, and leaves the terminal with the keyboard."""
    page = visitor.page
    create(visitor, folder, "shop")
    visitor.open("/apps/shop")
    visitor.press("link", "Terminal")
    visitor.until("Connected.")
    page.keyboard.type("echo $((40 + 2)) in $PWD\n")
    visitor.until("42 in /app")
    page.keyboard.press("F6")
    assert page.evaluate("document.activeElement.id") == "leave", "F6 does not leave the terminal"
    visitor.check()
    page.locator("#terminal textarea").focus()
    page.keyboard.type("exit 3\n")
    visitor.until("The command exited with code 3.")
