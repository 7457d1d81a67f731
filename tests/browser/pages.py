"""Chromium, the faults of its pages, and what tests do with any page: axe-core and screenshots."""

import contextlib
import os
import re
import shutil
from urllib.parse import urlsplit

import pytest
from axe_playwright_python.sync_playwright import Axe
from tests.support.places import ROOT

SCREENSHOTS = ROOT / "build/screenshots"
PROGRAMS = ("chromium", "chromium-browser", "google-chrome")
#: Without them, Chromium calls its maker's servers. Playwright adds --headless and --no-sandbox.
FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
]
TIMEOUT_MS = 15_000
_REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) =>
  console.error(`CSP violation: ${event.violatedDirective} ${event.blockedURI} ${event.sample}`), true);
"""
_FAILED_REQUEST = re.compile(r"Failed to load resource: (?:.*status of (\d+)|net::(\w+))")


def find_chromium():
    """The path of the browser. Playwright's own is never downloaded."""
    named = os.environ.get("CHROMIUM")
    if found := next(filter(None, map(shutil.which, [named] if named else PROGRAMS)), None):
        return found
    problem = f"CHROMIUM={named} is no program" if named else f"none of {', '.join(PROGRAMS)} is on the PATH"
    pytest.exit(
        f"The tests of the console need Chromium, and {problem}. Install it (Debian: apt-get install chromium),"
        " or name it or Chrome: make test-console CHROMIUM=/path/to/chrome",
        returncode=1,
    )


class Faults:
    """Collects logged errors, uncaught exceptions, CSP violations, dialogs, and requests to other hosts."""

    def __init__(self):
        self.found = []
        self._expected = []

    def expect_refused(self, *outcomes, url=""):
        """Let requests fail in this test, if their URL contains `url`. Chromium logs an error for each.

        An outcome is an HTTP status, or a part of Chromium's name for a network error, such as "ERR_CONNECTION"."""
        self._expected += [(str(outcome), url) for outcome in outcomes]

    def watch(self, context, url):
        """Collect the faults of all pages of a browser context, which may only ask the node at `url`."""
        own = urlsplit(url).netloc
        context.add_init_script(_REPORT_VIOLATIONS)
        context.on("console", self._on_log)
        context.on(
            "weberror", lambda event: self.found.append(f"uncaught: {event.error.stack or event.error}")
        )
        context.on("dialog", self._on_dialog)
        context.on("request", lambda request: self._on_request(request, own))

    def _on_log(self, message):
        if message.type != "error":
            return
        url = message.location.get("url", "")
        if failed := _FAILED_REQUEST.match(message.text):
            outcome = failed[1] or failed[2]
            if any(expected in outcome and part in url for expected, part in self._expected):
                return
        self.found.append(f"in the log: {message.text} ({url})")

    def _on_dialog(self, dialog):
        self.found.append(f"{dialog.type}(): {dialog.message}")
        dialog.dismiss()

    def _on_request(self, request, own):
        target = urlsplit(request.url)
        if target.scheme not in ("blob", "data") and target.netloc != own:
            self.found.append(f"a request to another host: {request.url}")


def assert_accessible(page, impacts=("serious", "critical")):
    """Fail if axe-core finds such faults on the page as it is now.

    axe-core gets in through the debugger, so the page's content security policy stays in force."""
    found = [
        f"{rule['id']} ({node['impact']}): {rule['help']}\n  {node['html'][:200]}\n  {node['failureSummary']}"
        for rule in Axe().run(page).response["violations"]
        for node in rule["nodes"]
        if node["impact"] in impacts
    ]
    assert not found, f"axe-core on {page.url}:\n" + "\n".join(found)


def screenshot(page, name, **options):
    """Save build/screenshots/NAME.png, and return its path. `options` are Playwright's, such as `full_page`."""
    path = SCREENSHOTS / f"{name}.png"
    page.screenshot(path=path, animations="disabled", **options)
    return path


@contextlib.contextmanager
def browser_context(browser, **options):
    """A profile of its own, with the same window, language and time zone on every machine."""
    defaults = {"viewport": {"width": 1280, "height": 800}, "locale": "en-US", "timezone_id": "UTC"}
    with contextlib.closing(browser.new_context(**defaults | options)) as context:
        context.set_default_timeout(TIMEOUT_MS)
        yield context
