"""Opens every page of the console in each theme and on a phone, checks it with axe-core, and takes its picture."""

import re

import pytest
from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, screenshot

#: By the name of its screenshot: the address of a page, and texts that it shows once it has loaded.
PAGES = {
    "overview": ("", ["3 of 3 brokers up", "The cluster", "iB free", "follower", "records/s"]),
    "node": ("nodes/2", ["rack-2", "iB free", "set at the start"]),
    "topics": ("topics", ["warehouse.sensors", "KiB"]),
    "messages": ("topics/orders", ["50 messages, newest first", "total_cents"]),
    "markers": (
        "topics/ledger/messages?show=all",
        ["commit marker", "abort marker", "aborted", "uncommitted"],
    ),
    "no-messages": ("topics/returns", ["No messages yet", "odradek produce returns"]),
    "message": ("topics/orders/messages/0/3", ['"currency": "EUR"', "trace-id"]),
    "partitions": ("topics/orders/partitions", ["In sync (ISR)", "KiB"]),
    "settings": ("topics/orders/settings", ["2592000000 (30 d)", "segment.bytes"]),
    "groups": ("groups", ["billing", "analytics", "nightly-export", "stable"]),
    "classic-group": ("groups/billing", ["classic protocol", "orders 0–2", "at 127.0.0.1)", "Lag in time"]),
    "consumer-group": ("groups/analytics", ["consumer protocol", "analytics-2", "page-views"]),
    "share-group": ("groups/emails", ["share protocol", "mailer-1"]),
    "queues": ("queues", ["emails", "12"]),
    "dead-letters": ("queues/emails/dead", ["552 mailbox is full"]),
    "delayed": ("queues/emails/delayed", ["Due", "customer-"]),
    "schemas": ("schemas", ["Schemas"]),
    "transactions": ("transactions", ["refunds-1", "ledger 0"]),
    "users": ("access/users", ["No users"]),
    "acls": ("access/acls", ["This cluster has no authorizer"]),
    "quotas": ("access/quotas", ["storefront", "10 MiB/s"]),
    "unknown": ("nothing/here", ["no such page"]),
}
LOOKS = {
    "light": {},
    "dark": {"color_scheme": "dark"},
    "phone": {"viewport": {"width": 375, "height": 740}, "is_mobile": True, "has_touch": True},
}
OTHER_LOOKS = [pytest.param(look, marks=pytest.mark.long) for look in ("dark", "phone")]


@pytest.mark.parametrize("look", ["light", *OTHER_LOOKS])
def test_every_page_opens_without_a_fault(nodes, new_page, look):
    page = new_page(nodes.urls[1 + list(LOOKS).index(look)], **LOOKS[look])
    for name, (address, texts) in PAGES.items():
        page.goto(f"#/{address}")
        for text in texts:
            expect(page.locator("main")).to_contain_text(text)
        expect(page.get_by_label("Loading")).to_have_count(0)
        expect(page.get_by_role("alert")).to_have_count(0)
        assert page.evaluate("document.documentElement.scrollWidth") <= page.viewport_size["width"], name
        assert_accessible(page)
        screenshot(page, f"{look}/{name}")


def test_the_picture_of_the_readme(page):
    """`cp build/screenshots/console.png docs/` renews it."""
    page.set_viewport_size({"width": 1240, "height": 760})
    page.goto("#/topics/orders")
    page.locator("tr.record").nth(2).click()
    expect(page.get_by_role("group", name="Value", exact=True)).to_contain_text('"currency": "EUR"')
    page.mouse.move(0, 0)
    assert_accessible(page)
    screenshot(page, "console")


def test_the_plots_draw_the_samples_of_the_nodes(page):
    page.goto("")
    latency = page.locator("figure", has_text="Produce latency")
    expect(latency).to_contain_text(re.compile(r"[\d.]+ m?s median"))
    expect(page.locator("figure", has_text="Consumer lag")).to_contain_text(
        re.compile(r"[1-9][\d.]*K? records")
    )
    has_colour = """canvas => new Uint32Array(canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height)
        .data.buffer).some((pixel) => (pixel >>> 16 & 255) - (pixel & 255) > 100)"""
    assert latency.locator("canvas").evaluate(has_colour)


def test_a_table_searches_and_sorts(page):
    page.goto("#/topics")
    names = page.locator("tbody a")
    page.get_by_label("Search topics").fill("EMAIL")
    expect(names).to_have_text(["dlq.emails", "emails"])
    page.get_by_label("Search topics").fill("p")
    page.get_by_role("button", name="Partitions").click()
    expect(names.first).to_have_text("page-views")
    page.goto("#/topics/customers/settings")
    expect(page.locator("tbody tr").nth(0)).to_contain_text("cleanup.policy")
    expect(page.locator("tbody tr").nth(1)).to_contain_text("min.compaction.lag.ms")


def test_the_chosen_theme_stays(page):
    page.goto("")
    page.get_by_label("Switch between light and dark").click()
    page.reload()
    expect(page.locator("body")).to_have_css("background-color", "rgb(17, 18, 21)")


def test_the_keyboard_alone_publishes_a_message_and_opens_it(page, admin):
    def tab_to(target):
        expect(target).to_be_visible()
        for _ in range(60):
            page.keyboard.press("Tab")
            if target.evaluate("one => one === document.activeElement"):
                return page.keyboard.press("Enter")
        raise AssertionError(f"the Tab key does not reach {target}")

    admin.create_topic("typed", partition_count=1)
    page.goto("")
    tab_to(page.get_by_role("link", name="Topics", exact=True))
    tab_to(page.get_by_role("link", name="typed"))
    publish = page.get_by_role("button", name="Publish")
    tab_to(publish)
    expect(page.get_by_label("Value", exact=True)).to_be_focused()
    page.keyboard.press("Escape")
    expect(page.locator("dialog")).to_have_count(0)  # its close event comes after the focus has moved
    expect(publish).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_label("Value", exact=True)).to_be_focused()
    page.keyboard.type("by keyboard")
    tab_to(page.get_by_role("dialog").get_by_role("button", name="Publish"))
    tab_to(page.get_by_role("button", name="Offset 0 of partition 0"))
    expect(page.get_by_role("group", name="Value", exact=True)).to_have_text("by keyboard")
