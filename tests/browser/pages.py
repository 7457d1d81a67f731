"""The faults of pages, and what tests do with any page: axe-core, screenshots and dialogs."""

import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from tests.support.places import ROOT

SCREENSHOTS = ROOT / "build/screenshots"
MARKUP = """<img src=x onerror=alert(1)><script>alert(2)</script>"'><b class=injected>&amp;/?#%"""
_REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) =>
  console.error(`CSP violation: ${event.violatedDirective} ${event.blockedURI} ${event.sample}`), true);
"""
_FAILED_REQUEST = re.compile(r"Failed to load resource: (?:.*status of (\d+)|net::(\w+))")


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


def assert_only_text(page):
    """Fail unless the page shows `MARKUP` as text."""
    expect(page.locator("main")).to_contain_text(MARKUP)
    expect(page.locator("main :is(img, script, .injected)")).to_have_count(0)


def screenshot(page, name, **options):
    """Save build/screenshots/NAME.png, and return its path. `options` are Playwright's, such as `full_page`."""
    path = SCREENSHOTS / f"{name}.png"
    page.screenshot(path=path, animations="disabled", **options)
    return path


def open_dialog(page, button, fields=None):
    """Open the dialog of a change, fill in its fields by their labels, and return it."""
    page.get_by_role("button", name=button, exact=True).first.click()
    dialog = page.get_by_role("dialog")
    for label, value in (fields or {}).items():
        field = dialog.get_by_label(re.compile(f"^ *{label}"))
        if field.evaluate("one => one.tagName") == "SELECT":
            field.select_option(label=value)
        elif value is True:
            field.check()
        else:
            field.fill(value)
    return dialog


def submit(dialog, name=None):
    """Make the change of a dialog. With `name`, check that the dialog insists on it."""
    button = dialog.locator("button.primary, button.destructive")
    if name is not None:
        dialog.get_by_label("to confirm").fill(name[:-1])
        expect(button).to_be_disabled()
        dialog.get_by_label("to confirm").fill(name)
    button.click()
    expect(dialog).to_have_count(0)


def refusal_of(dialog, name=None):
    """Try to make the change of a dialog, and return the alert that says why it was not made."""
    if name is not None:
        dialog.get_by_label("to confirm").fill(name)
    dialog.locator("button.primary, button.destructive").click()
    return dialog.get_by_role("alert")


def refresh(page):
    """Have the page load its data again now."""
    page.evaluate(
        "import('./console/lib/api.js').then((api) => api.events.dispatchEvent(new Event('changed')))"
    )


def stop_reloading(page):
    """Keep the page from noticing changes until `refresh`, as if its tab were in the background."""
    page.evaluate("void Object.defineProperty(document, 'hidden', {value: true})")


def run_command(place, folder, option="", **variables):
    """Run the command that a part of a page shows, with bash in an empty folder, and return its output."""
    text = place.locator(".command code").text_content()
    if option:
        text = text.replace(" -s ", f" {option} -s ")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-c", text],
        cwd=folder,
        env={"PATH": path, "HOME": folder, **variables},
        capture_output=True,
        timeout=60,
    )
    assert done.returncode == 0, f"{text}\n{done.stderr.decode()}"
    assert not os.listdir(folder), f"{text} ran more than one command"
    return done.stdout.decode()
