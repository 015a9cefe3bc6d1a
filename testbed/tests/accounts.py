"""A team's first day, in a browser and with the CLI. It ends by killing the controllers.

usage: accounts.py PONTOON AXE HTTP_PORT HTTPS_PORT PROVIDER_PORT CONTROLLER_PID...

The environment has an admin token. The dashboard has its address, and the cluster orders certificates.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pyotp
from playwright.sync_api import Browser, sync_playwright
from visitor import PATIENCE, Visitor

PONTOON, AXE, HTTP, HTTPS, PROVIDER, *CONTROLLERS = sys.argv[1:]
DASHBOARD = f"https://pontoon.localhost:{HTTPS}"
APP = f"https://wiki.team.localhost:{HTTPS}"
PASSWORD = "boats float in rows"
# Without the admin's token.
LAPTOP = {name: value for name, value in os.environ.items() if not name.startswith("PONTOON_")} | {"BROWSER": "true"}
SERVER = """
import os
from wsgiref.simple_server import make_server
def app(request, respond):
    respond("200 OK", [("content-type", "text/html"), ("cache-control", "no-store")])
    names = ["GREETING", "HTTP_X_FORWARDED_USER", "HTTP_X_FORWARDED_ROLE", "PATH_INFO", "HTTP_COOKIE"]
    return [("<main>" + " ".join(request.get(name, "-") for name in names)).encode()]
make_server("", int(os.environ["PORT"]), app).serve_forever()
"""


def pontoon(line: str, env: dict[str, str] | None = None, stdin: str = "", code: int = 0) -> str:
    done = subprocess.run([PONTOON, *line.split()], env=env, input=stdin, capture_output=True, text=True, timeout=150, check=False)
    assert done.returncode == code, f"{line}: {done.stdout}{done.stderr}"
    return (done.stderr if code else done.stdout).strip()


def new_visitor(browser: Browser, url: str) -> Visitor:
    page = browser.new_context(ignore_https_errors=True).new_page()
    page.goto(url)
    return Visitor(page, Path(AXE).read_text(), has_script=True)


def invitation_and_second_factor(browser: Browser) -> Visitor:
    link = pontoon("user invite lead@example.org --role team=admin")
    pontoon("sign-in require --totp on")
    lead = new_visitor(browser, link)
    lead.check()
    for password, result in [("password1234", "too easy to guess"), (PASSWORD, "Set up a second factor")]:
        lead.fill("New password", password)
        lead.press("button", "Set the password")
        lead.until(result)
    lead.check()
    authenticator = pyotp.TOTP(lead.page.inner_text("pre"))
    lead.fill("Code that the app shows", authenticator.now())
    lead.press("button", "Turn on")
    lead.until("Save your recovery codes")
    lead.check()
    lead.press("link", "Continue")
    lead.press("button", "Sign out")
    lead.page.goto(link)
    lead.until("was already used")
    lead.page.goto(f"{DASHBOARD}/account")
    lead.check()
    lead.fill("E-mail address", "Lead@Example.org")
    lead.fill("Password", PASSWORD)
    lead.press("button", "Sign in")
    lead.check()
    lead.fill("Code from your authenticator app, or a recovery code", authenticator.at(int(time.time()) + 30))
    lead.press("button", "Continue")
    lead.until("admin of team")
    lead.check()
    assert [(one["name"], one["secure"], one["httpOnly"]) for one in lead.page.context.cookies()] == [("__Host-pontoon_session", True, True)]
    pontoon("sign-in require --totp off")
    return lead


def terminal_and_app(lead: Visitor) -> None:
    login = subprocess.Popen([PONTOON, "login", DASHBOARD], env=LAPTOP, stderr=subprocess.PIPE, text=True)
    try:
        said = login.stderr.readline().split()
        assert said[1] == f"{DASHBOARD}/device", said
        lead.page.goto(said[1])
        lead.check()
        lead.fill("Code in your terminal", said[-1])
        lead.press("button", "Sign the terminal in")
        assert login.wait(PATIENCE) == 0
    finally:
        login.kill()
    Path("wiki").mkdir()
    Path("wiki/server").write_text(SERVER)
    Path("wiki/Procfile").write_text("web: /usr/bin/python3 server")
    Path("wiki/pontoon.toml").write_text('name = "wiki"')
    pontoon("deploy wiki", LAPTOP)
    assert "may have 1" in pontoon("app create second", LAPTOP, code=1)
    assert "restarted wiki" in pontoon("project env set team GREETING=hello", LAPTOP)
    for command in ["release list --app wiki", "deployment list --app wiki"]:
        assert pontoon(command).count("by lead@example.org") == 2
    assert any("lead@example.org" in line and "StartBuild" in line for line in pontoon("audit").splitlines())
    subprocess.run(["git", "init", "--quiet"], check=True)
    assert f"@pontoon.localhost:{HTTPS}/git/wiki.git" in pontoon("git remote --app wiki", LAPTOP)
    pontoon("domain add wiki.team.localhost --app wiki", LAPTOP)
    lead.open("/apps/wiki/domains")
    lead.until("wiki.team.localhost automatic")
    pontoon("http auth members on --app wiki", LAPTOP)
    lead.page.goto(f"http://wiki.localhost:{HTTP}/plain")
    lead.until("hello lead@example.org admin /plain -", reload=True)
    pontoon("project clone team staging")
    pontoon("promote --from wiki --app staging-wiki", LAPTOP)
    lead.page.goto(f"http://staging-wiki.localhost:{HTTP}/")
    lead.until("hello lead@example.org admin / -")


@contextmanager
def provider() -> Iterator[None]:
    command = [sys.executable, Path(__file__).with_name("identity_provider.py"), PROVIDER, f"{DASHBOARD}/sign-in/callback"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield
        finally:
            process.kill()


def single_sign_on(browser: Browser, name: str, url: str, result: str) -> Visitor:
    visitor = new_visitor(browser, url)
    visitor.press("link", "Continue with 127.0.0.1")
    visitor.fill("Username:", name)
    visitor.fill("Password:", name)
    visitor.press("button", "Log in")
    visitor.until(result)
    return visitor


def groups(browser: Browser) -> tuple[Visitor, Visitor]:
    with provider():
        pontoon(f"sign-in connect http://127.0.0.1:{PROVIDER}/o --client-id pontoon --secret-stdin", stdin="client secret\n")
        pontoon("sign-in group qa --role team=viewer")
        pontoon("sign-in group ops --admin")
        single_sign_on(browser, "unverified", DASHBOARD, "does not confirm your e-mail address").check()
        stranger = single_sign_on(browser, "stranger", DASHBOARD, "in no group that has a role")
        tester = single_sign_on(browser, "tester", f"{APP}/deep", "hello tester@example.org viewer /deep -")
    stranger.press("link", "Continue with 127.0.0.1")
    stranger.until("Connection refused")
    # It has another key now.
    with provider():
        return tester, single_sign_on(browser, "operator", f"{DASHBOARD}/sign-in?next=//elsewhere.localhost", "Overview")


def removal(operator: Visitor, lead: Visitor) -> None:
    stream = subprocess.Popen([PONTOON, "logs", "--follow", "--app", "wiki"], env=LAPTOP, stdout=subprocess.PIPE)
    assert stream.stdout.readline()
    for link in ["Projects", "team", "People"]:
        operator.press("link", link)
        operator.check()
    assert stream.poll() is None
    operator.in_dialog("Remove lead@example.org")
    stream.communicate(timeout=20)
    assert "was revoked" in pontoon("whoami", LAPTOP, code=1)
    lead.until("Sign in to Pontoon", reload=True)
    assert "the last cluster admin" in pontoon("user remove operator@example.org --yes", code=1)


def outage(operator: Visitor, tester: Visitor) -> None:
    for pid in CONTROLLERS:
        assert operator.page.goto(f"{DASHBOARD}/account").status == 200
        os.kill(int(pid), signal.SIGKILL)
    assert operator.page.reload().status == 503
    tester.page.goto(f"{APP}/later")
    tester.until("tester@example.org viewer /later")


def main() -> None:
    pontoon("project create team")
    pontoon("project quota team --apps 1")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        lead = invitation_and_second_factor(browser)
        terminal_and_app(lead)
        tester, operator = groups(browser)
        removal(operator, lead)
        outage(operator, tester)


if __name__ == "__main__":
    main()
