"""Finds and sets up Chromium for Playwright."""

import contextlib
import os
import shutil

import pytest

#: The headless shell opens a profile in a third of the time, because it builds no window around the page.
PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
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


def find_chromium():
    """The path of the browser. Playwright's own is never downloaded."""
    named = os.environ.get("CHROMIUM")
    if found := next(filter(None, map(shutil.which, [named] if named else PROGRAMS)), None):
        return found
    problem = f"CHROMIUM={named} is no program" if named else f"none of {', '.join(PROGRAMS)} is on the PATH"
    pytest.exit(
        f"The tests of the console need Chromium, and {problem}. Install it (Debian: apt-get install chromium),"
        " or name it or Chrome: make test-ci CHROMIUM=/path/to/chrome",
        returncode=1,
    )


@contextlib.contextmanager
def browser_context(browser, **options):
    """A profile of its own, with the same window, language and time zone on every machine."""
    defaults = {"viewport": {"width": 1280, "height": 800}, "locale": "en-US", "timezone_id": "UTC"}
    with contextlib.closing(browser.new_context(**defaults | options)) as context:
        context.set_default_timeout(TIMEOUT_MS)
        yield context
