"""A dialog changes only what it has shown, also if the cluster changes while it is open."""

import pytest
from playwright.sync_api import expect
from tests.browser.pages import (
    open_dialog,
    refresh,
    refusal_of,
    run_command,
    screenshot,
    stop_reloading,
    submit,
)

from odradek.client import FencedError, TopicPartition
from odradek.client.sync import Producer


def test_abort_leaves_the_next_transaction_of_the_producer_alone(page, nodes, admin, faults, tmp_path):
    def open_abort():
        page.get_by_role("row", name="pay-1").get_by_role("button", name="Abort").click()
        return page.get_by_role("dialog")

    faults.expect_refused(400, url="TerminateTransaction")
    admin.create_topic("wages", partition_count=1)
    with Producer(nodes.grpc, transactional_id="pay-1") as payer:
        with payer.transaction():
            payer.publish("wages", b"first")
            page.goto("#/transactions")
            dialog = open_abort()
            stop_reloading(page)
        with payer.transaction():
            payer.publish("wages", b"second")
            expect(refusal_of(dialog, "pay-1")).to_contain_text("That transaction has ended")
            with pytest.raises(AssertionError, match="that transaction has ended"):
                run_command(dialog, tmp_path, "--yes")
            refresh(page)
            expect(dialog).to_contain_text("its producer has begun another")
            page.keyboard.press("Escape")
        with pytest.raises(FencedError), payer.transaction():
            payer.publish("wages", b"third")
            page.reload()
            dialog = open_abort()
            screenshot(page, "changes/abort-the-transaction")
            submit(dialog, "pay-1")
    assert [value for _, value, _ in nodes.read("wages", 2)] == [b"first", b"second"]


@pytest.mark.parametrize("button", ["Purge", "Delete"])
def test_a_topic_that_was_created_again_keeps_its_records(page, nodes, admin, producer, button):
    admin.create_topic("drafts", partition_count=1)
    page.goto("#/topics/drafts/settings")
    dialog = open_dialog(page, button)
    stop_reloading(page)
    admin.delete_topic("drafts")
    admin.create_topic("drafts", partition_count=1)
    producer.publish("drafts", b"new")
    expect(refusal_of(dialog, "drafts")).to_contain_text("The topic drafts has changed meanwhile")
    assert nodes.read("drafts", 1) == [(None, b"new", ())]


def test_a_setting_that_another_has_changed_is_not_overwritten(page, admin):
    admin.create_topic("drafts", partition_count=1)
    page.goto("#/topics/drafts/settings")
    page.get_by_label("Search settings").fill("segment.ms")
    dialog = open_dialog(page, "Change segment.ms", {"segment.ms": "2h"})
    change = {"name": "segment.ms", "value": "3600000"}
    resource = {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": "drafts"}
    page.request.post(
        "odradek.v1.ConfigService/UpdateConfigs", data={"resource": resource, "changes": [change]}
    )
    expect(refusal_of(dialog)).to_contain_text("segment.ms has changed meanwhile")
    assert admin.get_topic("drafts").configs == {"segment.ms": "3600000"}


@pytest.mark.parametrize("button", ["Reset offsets", "Skip one record of drafts/0"])
def test_an_offset_that_was_committed_meanwhile_stays(page, admin, producer, button):
    admin.create_topic("drafts", partition_count=1)
    producer.send_many("drafts", [b"x"] * 5).result()
    admin.set_group_offsets("audit", {TopicPartition("drafts", 0): 1})
    page.goto("#/groups/audit")
    dialog = open_dialog(page, button)
    stop_reloading(page)
    admin.set_group_offsets("audit", {TopicPartition("drafts", 0): 4})
    expect(refusal_of(dialog)).to_contain_text("The offset of drafts/0 has changed meanwhile")
    assert [one.offset for one in admin.list_group_offsets("audit")] == [4]


def test_create_queue_changes_no_queue_that_exists(page, admin):
    page.goto("#/queues")
    dialog = open_dialog(page, "Create queue", {"Name": "emails", "Length limit": "1"})
    expect(dialog).to_contain_text("The queue emails exists")
    expect(dialog.get_by_role("button", name="Create")).to_be_disabled()
    screenshot(page, "changes/create-a-queue-that-exists")

    dialog.get_by_label("Name", exact=True).fill("lim")
    stop_reloading(page)
    admin.create_queue("lim", max_length=3)
    expect(refusal_of(dialog)).to_contain_text("The queue lim exists")
    assert admin.describe_queue("lim").max_length == 3
    page.goto("about:blank")  # before the queue is deleted
