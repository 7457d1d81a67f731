"""Users' text stays text: in the pages, in downloads, and in the commands that the console shows."""

import pytest
from playwright.sync_api import expect
from tests.browser.pages import MARKUP, assert_only_text, open_dialog, run_command, screenshot, submit
from tests.support.waiting import wait_until

from odradek.client import TopicPartition
from odradek.client.descriptions import QuotaEntity
from odradek.client.sync import Consumer, Producer, QueueConsumer
from odradek.node.queues.state.settings import WAITING_MAX

#: Each would run `touch`, or become another word, if it were quoted wrongly.
WORDS = ["-x $(touch a) `touch b`; 'c' \\' !! \"d\" \\", "a\ntouch b\t\u202e\x1b[2J"]


def test_markup_in_every_field_runs_nothing(page, nodes, admin):
    text, queue, client = MARKUP.encode(), f"queue {MARKUP}", {"client_id": MARKUP}
    admin.create_queue(queue, topic="marked", dead_letter_topic="dlq.marked", partition_count=1)
    admin.update_quotas(QuotaEntity(client_id=MARKUP), {"producer_byte_rate": 1 << 30})
    with (
        Producer(nodes.grpc, transactional_id=MARKUP, **client) as producer,
        Consumer(nodes.grpc, topics=["marked"], group_id=MARKUP, **client) as consumer,
        QueueConsumer(nodes.grpc, queue, **client) as worker,
    ):
        with producer.transaction():
            producer.send("marked", text, text, headers=[(MARKUP, text)])
            producer.send("marked", b'{"<img src=x onerror=alert(3)>": "<b class=injected>"}', text)
        next(consumer)
        worker.reject(worker.receive(), reason=MARKUP)
        with producer.transaction():
            producer.publish("marked", b"open")
            for address in (
                "transactions",
                "access/quotas",
                "topics/marked/messages/0/0",
                "topics/marked/messages/0/1",
            ):
                page.goto(f"#/{address}")
                assert_only_text(page)
        for address, name in ("groups", MARKUP), ("queues", queue):
            page.goto(f"#/{address}")
            page.get_by_role("link", name=name, exact=True).click()
            expect(page.get_by_role("heading", level=1)).to_have_text(name)
            expect(page.locator(".figures")).to_be_visible()
            assert_only_text(page)
        for tab in "Workers", "Dead":
            page.get_by_role("link", name=tab, exact=True).click()
            expect(page.locator("tbody")).to_contain_text(MARKUP)
        page.locator("tr.record").click()
        expect(page.locator(".facts").last).to_contain_text(f"{MARKUP} {MARKUP}")
        assert_only_text(page)
    admin.update_quotas(QuotaEntity(client_id=MARKUP), {"producer_byte_rate": None})

    page.goto("#/topics/marked")
    page.get_by_role("searchbox").fill(MARKUP)
    page.keyboard.press("Enter")
    expect(page.locator("tr.record")).to_have_count(2)
    page.locator("tr.record").last.click()
    assert_only_text(page)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download value").click()
    assert (download.value.suggested_filename, download.value.path().read_bytes()) == ("marked-0-0.bin", text)


@pytest.mark.parametrize("word", WORDS, ids=["shell", "hidden"])
def test_a_command_passes_any_text_as_it_is(page, nodes, admin, tmp_path, word):
    admin.create_topic("-t", partition_count=1)
    line = word.replace("\n", " ")
    page.goto("#/topics/-t")
    run_command(
        open_dialog(page, "Publish", {"Value": word, "Key": line, "Headers": f"{line}={line}"}), tmp_path
    )
    assert nodes.read("-t", 1) == [(line.encode(), word.encode(), ((line, line.encode()),))]

    admin.set_group_offsets(word, {TopicPartition("-t", 0): 1})
    page.goto("#/groups")
    page.get_by_role("link", name="touch").click()
    run_command(open_dialog(page, "Reset offsets"), tmp_path)
    assert [one.offset for one in admin.list_group_offsets(word)] == [0]


def test_a_name_with_hidden_characters_shows_them_and_is_confirmed_as_shown(page, admin, faults):
    admin.set_group_offsets("billing\0\u200b\xa0", {TopicPartition("orders", 0): 1})
    shown = "billing\\u0000\\u200b\\u00a0"
    page.goto("#/groups")
    page.get_by_role("link", name=shown).click()
    dialog = open_dialog(page, "Delete")
    expect(dialog).to_contain_text("No command can express this")  # a shell would end the name at the NUL
    faults.expect_refused(404)
    submit(dialog, shown)
    assert [one.group_id for one in admin.list_groups() if one.group_id.startswith("billing")] == ["billing"]


def test_the_key_that_blocks_an_ordered_queue_stays_text(page, nodes, admin, producer):
    key = "<b class=injected>\u202e"
    admin.create_queue("keyed", ordered=True)
    count = WAITING_MAX + 2
    producer.send_many("keyed", [b"v"] * count, keys=[key.encode()] * count)
    producer.flush()
    with QueueConsumer(nodes.grpc, "keyed", credit=2) as worker:
        worker.receive()
        wait_until(lambda: admin.describe_queue("keyed").partitions[0].blocking_key)
        page.goto("#/queues/keyed/settings")
        expect(page.locator(".notice")).to_contain_text("with the key <b class=injected>\\u202e")
        expect(page.locator(".facts")).to_contain_text("120,001 ready messages")
        expect(page.locator("main .injected")).to_have_count(0)
        screenshot(page, "queues/blocked")
        page.goto("about:blank")  # before the queue is deleted
