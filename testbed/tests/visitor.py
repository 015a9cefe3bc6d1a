"""A browser without a mouse, for the tests of the dashboard."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

from playwright.sync_api import Locator, Page, expect

# It must stay text on every page.
MARKUP = "<img src=x onerror=alert(1)>\"'&amp;"
RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
PATIENCE = 60
IMAGE_PATIENCE = 400
MOST_TABS = 150
# The controls that are cut off at the side of the screen, or of a part of the page that scrolls.
OUT_OF_REACH = """controls => controls.filter(control => {
    const frame = (control.closest("dialog, .scroll") ?? document.body).getBoundingClientRect();
    const own = control.getBoundingClientRect();
    return control.checkVisibility() && (own.left < frame.left - 1 || own.right > frame.right + 1);
}).map(control => control.textContent || control.name)"""


class Visitor:
    def __init__(self, page: Page, axe: str, has_script: bool) -> None:
        self.page, self.axe, self.has_script = page, axe, has_script
        # Whether it reaches everything with the Tab key, which is slow, or sets the focus directly.
        self.uses_tab = False

    def open(self, path: str) -> None:
        self.page.goto("://".join(urlsplit(self.page.url)[:2]) + path)

    @contextmanager
    def second_tab(self) -> Iterator["Visitor"]:
        with self.page.context.new_page() as page:
            page.goto(self.page.url)
            yield Visitor(page, self.axe, self.has_script)

    def front(self) -> Locator:
        """The open dialog, or else the whole page."""
        dialog = self.page.locator("dialog:visible")
        return dialog if dialog.count() else self.page.locator("body")

    def focus(self, target: Locator) -> None:
        if not self.uses_tab:
            target.focus()
        for _ in range(MOST_TABS):
            if target.evaluate("element => element === document.activeElement"):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"{target} cannot have the focus")

    def press(self, role: str, name: str) -> None:
        """Presses Enter on a button or link, and waits for what that brings."""
        target = self.front().get_by_role(role, name=name, exact=True).last
        self.focus(target)
        stays = "[popovertarget], .form button, .close" if self.has_script else "[popovertarget]"
        if target.evaluate("(element, stays) => element.matches(stays)", stays):
            self.page.keyboard.press("Enter")
            expect(self.page.locator("[aria-busy]")).to_have_count(0, timeout=PATIENCE * 1000)
            self.page.wait_for_load_state()
        else:
            with self.page.expect_navigation():
                self.page.keyboard.press("Enter")

    def field(self, label: str) -> Locator:
        return self.front().get_by_label(label, exact=True).locator("visible=true").last

    def fill(self, label: str, text: str) -> None:
        field = self.field(label)
        self.focus(field)
        match field.evaluate("field => field.type"):
            case "select-one":
                self.page.keyboard.type(text)
            case "checkbox":
                self.page.keyboard.press("Space")
                expect(field).to_be_checked(checked=text == "on")
            case "file":
                field.set_input_files(text)
            case "datetime-local":
                field.fill(text.removesuffix(":00"))
            case _:
                self.page.keyboard.press("Control+A")
                self.page.keyboard.press("Delete")
                self.page.keyboard.insert_text(text)

    def send(self, button: str, fields: dict[str, str] | None = None) -> None:
        for label, text in (fields or {}).items():
            self.fill(label, text)
        self.press("button", button)

    def in_dialog(self, button: str, fields: dict[str, str] | None = None) -> None:
        self.press("button", button)
        expect(self.page.locator("dialog:visible")).to_have_count(1)
        self.send(button, fields)

    def is_refused(self, label: str, kept: str, why: str) -> None:
        field = self.field(label)
        assert field.get_attribute("aria-invalid") and field.input_value() == kept, self.text()
        expect(field).to_be_focused()
        self.sees(why)

    def sees(self, *texts: str) -> None:
        for text in texts:
            assert text in self.text(), f"no {text!r} on {self.page.url}: {self.text()}"
        assert self.page.locator("img[src=x]").count() == 0, f"text became an element on {self.page.url}"

    def until(self, text: str, patience: int = PATIENCE, reload: bool = False) -> None:
        """Waits for a text. Without JavaScript, a person loads the page again."""
        deadline = time.monotonic() + patience
        while text not in self.text() and time.monotonic() < deadline:
            time.sleep(0.3)
            if reload or not self.has_script:
                self.page.reload()
        self.sees(text)

    def text(self) -> str:
        return " ".join(self.page.inner_text("main").split())

    def check(self) -> None:
        """Nothing may be wrong with the page for people with disabilities, on wide and narrow screens, light and dark."""
        self.sees()
        if not self.has_script:
            return
        self.page.evaluate(self.axe)
        for width, scheme in [(360, "dark"), (375, "light"), (1440, "dark"), (1440, "light")]:
            self.page.set_viewport_size({"width": width, "height": 900})
            self.page.emulate_media(color_scheme=scheme)
            found = self.page.evaluate("rules => axe.run(document, {runOnly: rules, resultTypes: ['violations']}).then(result => result.violations)", RULES)
            said = [(one["id"], [node["target"] for node in one["nodes"]]) for one in found]
            assert not said, f"{self.page.url} at {width} px, {scheme}: {said}"
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, f"{self.page.url} is too wide"
            if width <= 375:
                cut_off = self.page.eval_on_selector_all("main :is(a, button, input, select, summary)", OUT_OF_REACH)
                assert not cut_off, f"{self.page.url} at {width} px needs sideways scrolling for {cut_off}"
