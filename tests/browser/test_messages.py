"""Browses, tails, searches and downloads messages."""

import json
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, screenshot, submit

from odradek.client.descriptions import QuotaEntity
from odradek.client.sync import Producer

START_MS = 1_700_000_000_000


def numbered(admin, producer, count, partitions=3):
    """Fill the topic `numbers` with "value 0;", "value 1;", ..., a second apart."""
    admin.create_topic("numbers", partition_count=partitions, configs={"retention.ms": -1})
    for at in range(count):
        value, key, headers = f"value {at};".encode(), f"key {at}".encode(), [("n", str(at).encode())]
        producer.send(
            "numbers",
            value,
            key,
            headers=headers,
            partition=at % partitions,
            timestamp_ms=START_MS + 1000 * at,
        )
    producer.flush()


def values(numbers):
    return [f"value {at};" for at in numbers]


def saved(page, button):
    with page.expect_download() as download:
        page.get_by_role("button", name=button, exact=True).click()
    return download.value


def test_a_newcomer_creates_a_topic_publishes_a_message_and_finds_it(page, admin):
    page.goto("#/topics")
    submit(open_dialog(page, "Create topic", {"Name": "greetings", "Partitions": "3"}))
    expect(page.locator("main")).to_contain_text("No messages yet")
    for value in "Hello, world", "Goodbye":
        submit(open_dialog(page, "Publish", {"Value": value}))
    expect(page.locator("tr.record")).to_contain_text(["Goodbye", "Hello, world"])
    page.get_by_role("searchbox").fill("WORLD")
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_contain_text("Searched 2 of 2 records")
    expect(page.locator("tr.record td:nth-child(5)")).to_have_text(["Hello, world"])
    expect(page.get_by_role("searchbox")).to_be_focused()
    assert_accessible(page)


def test_pages_begin_at_an_end_an_offset_or_a_time(page, admin, producer):
    numbered(admin, producer, 120)
    shown, show = (
        page.locator("tr.record td:nth-child(5)"),
        page.get_by_role("button", name="Show", exact=True),
    )
    page.goto("#/topics/numbers")
    expect(shown).to_have_text(values(range(119, 69, -1)))
    page.get_by_role("button", name="Show older").click()
    expect(shown).to_have_text(values(range(119, 19, -1)))
    page.get_by_label("Start").select_option(label="From a time")
    page.get_by_label("Local time").fill("2023-11-14T22:15:10")
    show.click()
    expect(shown).to_have_text(values(range(110, 120)))
    page.get_by_label("Start").select_option(label="From an offset")
    page.get_by_label("Offset", exact=True).fill("38")
    page.get_by_label("Partition", exact=True).select_option(label="Partition 1")
    expect(shown).to_have_text(values([115, 118]))
    page.go_back()
    expect(shown).to_have_text(values(range(110, 120)))
    expect(page.get_by_label("Local time")).to_have_value("2023-11-14T22:15:10")
    for search, found in (
        ("in=key&q=key 1", [1]),
        ("in=header&q=n=11", [11]),
        ("q=key 11&partition=2", [119, 116, 113, 110, 11]),
    ):
        page.goto(f"#/topics/numbers/messages?{search}")
        expect(shown).to_have_text(values(found))


def test_the_tail_misses_nothing_and_waits_while_a_message_is_open(page, admin, producer):
    numbered(admin, producer, 2, partitions=1)
    shown, live = page.locator("tr.record td:nth-child(5)"), page.get_by_role("button", name="Live")
    page.goto("#/topics/numbers")
    expect(live).to_have_attribute("aria-pressed", "true")
    producer.publish("numbers", b"value 2;")
    expect(shown).to_have_text(values([2, 1, 0]))
    shown.first.click()
    expect(live).to_have_attribute("aria-pressed", "false")
    producer.publish("numbers", b"value 3;")
    live.click()
    expect(shown).to_have_text(values([3, 2, 1, 0]))
    producer.send_many("numbers", [one.encode() for one in values(range(4, 3000))]).result()
    expect(shown.first).to_have_text("value 2999;")
    assert shown.count() <= 250
    assert [one.strip() for one in shown.all_text_contents()] == values(range(2999, 2999 - shown.count(), -1))


def test_the_tail_tells_how_an_open_transaction_ended(page, nodes, admin):
    admin.create_topic("drafts", partition_count=1)
    page.goto("#/topics/drafts/messages?show=all")
    with (
        Producer(nodes.grpc, transactional_id="drafter") as producer,
        suppress(InterruptedError),
        producer.transaction(),
    ):
        producer.publish("drafts", b"draft")
        expect(page.locator("tr.record")).to_contain_text(["uncommitted"])
        raise InterruptedError  # aborts it
    expect(page.locator("tr.record")).to_contain_text(["abort marker", "aborted"])


def test_only_committed_messages_are_listed_until_the_user_asks_for_all(page, nodes, admin):
    admin.create_topic("drafts", partition_count=1)
    rows = page.locator("tr.record")
    with Producer(nodes.grpc, transactional_id="drafter") as producer:
        with suppress(InterruptedError), producer.transaction():
            producer.publish("drafts", b"withdrawn")
            raise InterruptedError
        with producer.transaction():
            producer.publish("drafts", b"first")
        with producer.transaction():
            producer.publish("drafts", b"second")
            page.goto("#/topics/drafts")
            expect(rows).to_have_count(1)
            expect(rows).to_contain_text("first")
        expect(rows).to_contain_text(["second", "first"])
    page.get_by_label("Transactions").select_option(label="Also aborted")
    expect(rows).to_contain_text(["commit marker", "second", "first", "abort marker", "withdrawn"])


def test_a_download_has_all_matches_or_is_not_saved(page, admin, producer):
    def without_a_leader(route):
        unread = [{"partition": 1, "error": {"message": "no leader is known"}}]
        route.fulfill(json=route.fetch().json() | {"unread": unread})

    admin.create_topic("sales", partition_count=2)
    for partition in 0, 1:
        producer.send_many("sales", [b"wanted", b"other"] * 600, partition=partition)
    producer.flush()
    page.goto("#/topics/sales/messages?q=wanted")
    expect(page.locator("main")).to_contain_text("50 found so far")
    lines = [json.loads(line) for line in saved(page, "Download").path().read_text().splitlines()]
    assert [(one["partition"], one["offset"]) for one in lines] == [
        (partition, offset) for partition in (0, 1) for offset in range(0, 1200, 2)
    ]
    expect(page.locator("body")).to_contain_text("Saved 1,200 messages.")
    screenshot(page, "download-all")

    page.route("**/ReadRecords", without_a_leader)
    page.get_by_role("button", name="Download", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("no leader is known. Nothing was saved.")
    screenshot(page, "download-refused")


def test_a_page_and_the_tail_wait_for_the_fetch_quota_and_say_so(page, admin, producer, faults):
    faults.expect_refused(429, url="ReadRecords")
    admin.create_topic("metered", partition_count=1)
    producer.publish("metered", b"first" + b"." * 10_000)
    console, notice = QuotaEntity(client_id="odradek-console"), page.get_by_text("quota is used up")
    admin.update_quotas(console, {"consumer_byte_rate": 10})
    try:
        page.goto("#/topics/metered")
        expect(page.locator("tr.record")).to_contain_text(["first"])
        expect(notice).to_be_visible()  # of the tail
        page.reload()
        expect(notice).to_be_visible()
        producer.publish("metered", b"second")
        expect(page.locator("tr.record")).to_have_count(0)
    finally:
        admin.update_quotas(console, {"consumer_byte_rate": None})
    expect(page.locator("tr.record")).to_contain_text(["second", "first"])
    expect(notice).to_have_count(0)


def test_a_record_without_a_time_does_not_hide_those_before_it(page, admin, producer):
    numbered(admin, producer, 120)
    producer.publish("numbers", b"timeless", partition=2, timestamp_ms=-1)
    page.goto("#/topics/numbers")
    expect(page.locator("tr.record")).to_contain_text(["timeless", "value 119;"])


def test_a_search_shows_its_progress_stops_and_continues(page, admin, producer):
    numbered(admin, producer, 30, partitions=1)
    held = []

    def in_small_steps(route):
        # A call searches more than a test can write, so the test shortens the first and holds the second back.
        request = route.request.post_data_json
        held.append(route)
        if len(held) != 2:
            route.continue_(post_data=json.dumps(request | ({} if "pageToken" in request else {"limit": 1})))

    page.route("**/ReadRecords", in_small_steps)
    page.goto("#/topics/numbers/messages?q=0;")
    expect(page.locator("main")).to_contain_text("Searched 10 of 30 records")
    screenshot(page, "search")
    page.get_by_role("button", name="Stop").click()
    page.get_by_role("button", name="Continue").click()
    expect(page.locator("main")).to_contain_text("Searched 30 of 30 records")
    expect(page.locator("tr.record td:nth-child(5)")).to_have_text(values([20, 10, 0]))


def test_values_are_shown_as_they_were_written_and_are_saved_whole(page, nodes, admin, producer, tmp_path):
    document = b'{"9": 12345678901234567890, "1": 1.0, "1": {"a": {"deep": "\\"x\\": ["}}, "__proto__": []}'
    large = b"begin " + b"x" * 10_000_000 + b" end"
    records = [
        (b"json", document, ()),
        (b"\xff", b"\x00\x01binary", (("none", None), ("bytes", b"\xfe"))),
        (b"gone", None, ()),
        (None, b"", ()),
        (b"large", large, ()),
    ]
    for topic in "mixed", "copy":
        admin.create_topic(topic, partition_count=1, configs={"max.message.bytes": 11_000_000})
    for key, value, headers in records:
        producer.publish("mixed", value, key, headers=headers)
    page.goto("#/topics/mixed/messages?from=oldest")
    rows, value = page.locator("tr.record"), page.get_by_role("group", name="Value", exact=True)
    expect(rows).to_contain_text(["12345678901234567890", "00 01 62 69", "tombstone", "empty", "9.54 MiB"])

    copy = [Path(sys.executable).with_name("odradek"), "produce", "copy", "-f", "json", "-s", nodes.grpc]
    subprocess.run([*copy, saved(page, "Download").path()], check=True)
    assert nodes.read("copy", len(records)) == records

    rows.first.click()
    page.get_by_role("link", name="Link").click()
    page.reload()
    expect(value).to_have_text(
        '{ "9": 12345678901234567890 "1": 1.0 "1": { "a": { 1 field } } "__proto__": [] }',
        use_inner_text=True,
    )
    value.get_by_text("1 field").click()
    expect(value).to_contain_text('"deep": "\\"x\\": ["')
    page.goto("#/topics/mixed/messages/0/1")
    expect(value).to_contain_text("000000  00 01 62 69 6e 61 72 79")
    page.goto("#/topics/mixed/messages/0/4")
    expect(page.locator("main")).to_contain_text("These are the first 512 KiB")
    assert saved(page, "Download value").path().read_bytes() == large
    page.goto("#/topics/mixed/messages/0/5")
    expect(page.locator("main")).to_contain_text("has no record at offset 5")
