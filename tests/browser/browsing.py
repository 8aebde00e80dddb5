"""Chromium, and a tab of the console whose log is watched."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib.resources import files

from playwright.sync_api import Browser, BrowserContext, Page, expect, sync_playwright

from quorate.client import Credentials
from tests.support.enforcing import ROOT_KEY

BROWSERS = ("chromium", "chromium-browser", "google-chrome")
TIMEOUT_MS = 60_000
DESKTOP = {"width": 1280, "height": 900}
TELEPHONE = {"width": 375, "height": 740}
PLAIN_HOST = "plain-host"
"""The browser takes this name for 127.0.0.1, but not for a secure context."""

FOREIGN_HOST = "stranger.example"
"""The browser takes this name for 127.0.0.1 too."""

_REFUSAL = re.compile(r"Failed to load resource: the server responded with a status of [45]\d\d")
_FLAGS = (
    "--disable-gpu",
    "--no-proxy-server",
    "--process-per-site",
    f"--host-resolver-rules=MAP {PLAIN_HOST} 127.0.0.1, MAP {FOREIGN_HOST} 127.0.0.1, "
    "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
_AXE = """async () => (await axe.run({resultTypes: ["violations"]})).violations.map(
    (found) => `${found.id}: ${found.nodes.map((node) => `${node.html} ${node.failureSummary}`).slice(0, 3)}`)"""
_OUT_OF_VIEW = """() => [...document.querySelectorAll("[role=tab], .top nav a, td .actions > button")]
    .filter((each) => each.getBoundingClientRect().right > innerWidth).map((each) => each.textContent)"""


def find_browser() -> str | None:
    return next(filter(None, map(shutil.which, BROWSERS)), None)


@contextmanager
def running_browser() -> Iterator[Browser]:
    """A headless browser that reaches only this machine. Meanwhile the thread cannot run another event loop."""
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=find_browser(), args=_FLAGS)
        try:
            yield browser
        finally:
            browser.close()


def new_context(browser: Browser) -> BrowserContext:
    context = browser.new_context(viewport=DESKTOP, locale="en-US", timezone_id="UTC")
    context.set_default_timeout(TIMEOUT_MS)
    return context


@cache
def _axe_source() -> str:
    return (files("axe_playwright_python") / "axe.min.js").read_text(encoding="utf-8")


class Console:
    """One tab.

    Attributes:
        page: Playwright's.
        url: The console's address, with its final slash.
        errors: What the browser has logged as errors, and dialogs that a script has opened.
    """

    def __init__(self, page: Page, endpoint: str) -> None:
        self.page = page
        self.url = f"{endpoint}/console/"
        self.errors: list[str] = []
        self._key: Credentials | None = None
        self._allows_refusals = False
        page.on("console", self._handle)
        page.on("pageerror", lambda error: self.errors.append(f"{error}\n{error.stack}"))
        page.on("dialog", lambda dialog: (self.errors.append(dialog.message), dialog.dismiss()))

    def _handle(self, message) -> None:
        url = message.location.get("url", "")
        is_call = "/console/" not in url or "/console/api/" in url
        is_expected = self._allows_refusals and is_call and _REFUSAL.match(message.text)
        if message.type == "error" and not is_expected:
            self.errors.append(f"{message.text} ({url})")

    def allow_refusals(self) -> None:
        """The test provokes refusals of calls. The browser logs each as an error; from now on they do not count."""
        self._allows_refusals = True

    def open(self, route: str = "", key: Credentials | None = ROOT_KEY) -> Page:
        """Show a page such as `tables/orders?tab=items`, signed in with a key; None does not sign in."""
        self.page.goto(f"{self.url}#/{route}")
        if key is not None and key != self._key:
            if self._key is not None:
                self.page.get_by_role("button", name="Sign out").click()
            self.sign_in(key)
            expect(self.page.get_by_role("button", name="Sign out")).to_be_visible()
            self._key = key
        return self.page

    def sign_in(self, key: Credentials) -> None:
        """Fill in the form and send it."""
        self.page.get_by_label("Access key ID").fill(key.access_key)
        if key.token:
            self.page.get_by_label("Session token").fill(key.token)
        secret = self.page.get_by_label("Secret access key")
        secret.fill(key.secret_key)
        secret.press("Enter")

    def check_accessibility(self) -> None:
        """Fail if axe-core finds anything in what is shown now. It takes about half a second of CPU."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(_axe_source())
        violations = self.page.evaluate(_AXE)
        assert not violations, "\n".join(violations)

    def check_telephone(self) -> None:
        """Fail if what is shown now is wider than a telephone, or a tab or a row's button is off its screen."""
        self.page.set_viewport_size(TELEPHONE)
        width = self.page.evaluate(
            "new Promise(requestAnimationFrame).then(() => document.documentElement.scrollWidth)"
        )
        out_of_view = self.page.evaluate(_OUT_OF_VIEW)
        self.page.set_viewport_size(DESKTOP)
        assert width <= TELEPHONE["width"]
        assert out_of_view == []
