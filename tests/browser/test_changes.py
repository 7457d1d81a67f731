"""Makes each change in the console, and runs the command that its dialog shows, which has to do the same."""

import pytest
from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, refusal_of, run_command, screenshot, submit

from odradek.client import TopicPartition
from odradek.client.sync import Consumer, QueueConsumer


@pytest.fixture(params=["console", pytest.param("command", marks=pytest.mark.long)])
def change(request, page, tmp_path):
    """`change(button, fields, name)` fills in a dialog, and then submits it or runs its command."""

    def change(button, fields=None, name=None, effect="", asks=True):
        dialog = open_dialog(page, button, fields)
        expect(dialog).to_contain_text(effect or "odradek")
        if request.param == "console":
            assert_accessible(page)
            screenshot(page, f"changes/{dialog.get_attribute('aria-label').lower().replace(' ', '-')}")
            submit(dialog, name)
        else:
            run_command(dialog, tmp_path, "--yes" if name and asks else "")
            page.keyboard.press("Escape")

    return change


def test_a_topic_is_created_changed_purged_and_deleted(page, admin, producer, change, faults):
    page.goto("#/topics")
    fields = {
        "Name": " invoices ",
        "Partitions": "2",
        "Replicas": "2",
        "Settings": "retention.ms = 2h\n",
    }
    change("Create topic", fields, effect="with 2 partitions, and 2 replicas of each.")
    page.goto("#/topics/invoices/settings")
    expect(page.locator("tbody tr").first).to_contain_text("retention.ms")
    topic = admin.get_topic("invoices")
    assert (topic.partition_count, topic.replication_factor, topic.configs) == (
        2,
        2,
        {"retention.ms": "7200000"},
    )

    change("Change retention.ms", {"retention.ms": "2.5 h"})
    page.reload()
    expect(page.locator("tbody tr").first).to_contain_text("9000000")
    change("Change retention.ms", {"retention.ms": "3600000"}, "invoices", "deleted for good", asks=False)
    assert admin.get_topic("invoices").configs == {"retention.ms": "3600000"}

    producer.publish("invoices", b"old", partition=1)
    page.goto("#/topics/invoices/partitions")
    change("Purge", name="invoices")
    expect(page.locator(".page-head")).to_contain_text("0 records")
    assert producer.publish("invoices", b"new", partition=1).offset == 1
    expect(page.locator(".page-head")).to_contain_text("1 record ")

    faults.expect_refused(404)  # the open page may ask for the topic once more
    change("Delete", name="invoices")
    page.goto("#/topics")
    expect(page.locator("tbody")).to_contain_text("orders")
    expect(page.locator("tbody")).not_to_contain_text("invoices")


def test_messages_are_published(page, nodes, admin, change):
    admin.create_topic("notes", partition_count=2)
    page.goto("#/topics/notes")
    change("Publish", {"Value": "zwölf\n€\n", "Key": "-k", "Partition": "1", "Headers": "a=b=c\nempty="})
    change("Publish", {"Partition": "1"})
    change("Publish", {"Key": "gone", "Partition": "1", "A tombstone": True})
    expect(page.locator("tr.record")).to_have_count(3)
    assert nodes.read("notes", 3) == [
        (b"-k", "zwölf\n€\n".encode(), (("a", b"b=c"), ("empty", b""))),
        (None, b"", ()),
        (b"gone", None, ()),
    ]


def test_offsets_are_reset_and_a_group_is_deleted(page, admin, producer, change, faults):
    def offsets():
        return {one.topic: one.offset for one in admin.list_group_offsets("audit")}

    for topic in "left", "right":
        admin.create_topic(topic, partition_count=1, configs={"retention.ms": -1})
        producer.send_many(
            topic, [b"x"] * 10, timestamps_ms=[1_700_000_000_000 + 1000 * at for at in range(10)]
        )
    producer.flush()
    admin.set_group_offsets("audit", {TopicPartition("left", 0): 6, TopicPartition("right", 0): 6})
    page.goto("#/groups/audit")
    fields = {"Topic": "left", "Continue at": "A time", "Local time": "2023-11-14T22:13:22"}
    change("Reset offsets", fields, effect="will read 4 records again.")
    assert offsets() == {"left": 2, "right": 6}
    change(
        "Reset offsets", {"Continue at": "After the newest record"}, "audit", "skip 12 records", asks=False
    )
    assert offsets() == {"left": 10, "right": 10}
    faults.expect_refused(404)
    change("Delete", name="audit")
    assert offsets() == {}


def test_a_partition_without_a_committed_offset_is_shown_and_reset_too(page, nodes, admin, producer, change):
    admin.create_topic("half", partition_count=3)
    for partition in 0, 1, 1:
        producer.publish("half", b"x", partition=partition)
    admin.set_group_offsets("audit", {TopicPartition("half", 1): 1})
    with Consumer(nodes.grpc, topics=["half"], group_id="audit") as consumer:
        consumer.poll(1)
        page.goto("#/groups/audit")
        expect(page.locator(".figures")).to_contain_text("Lag in records up to 2")
        expect(page.get_by_role("table", name="Offsets").locator("tbody tr")).to_have_count(3)
    admin.delete_group_offsets("audit", [TopicPartition("half", 0)])
    expect(page.locator("main")).to_contain_text("No members")
    change("Reset offsets", {"Continue at": "After the newest record"}, "audit", "skip", asks=False)
    assert [one.offset for one in admin.list_group_offsets("audit")] == [1, 2, 0]


def test_a_queue_is_created_with_order_and_limits(page, admin, change):
    page.goto("#/queues")
    fields = {"Name": "payouts", "Length limit": "1000", "Size limit": "2 MiB", "Deliver in order": True}
    change("Create queue", fields, effect="reach 1,000 messages or 2 MiB")
    queue = admin.describe_queue("payouts")
    assert (queue.ordered, queue.max_length, queue.max_bytes) == (True, 1000, 2 * 1024 * 1024)
    page.goto("about:blank")  # before the queue is deleted


def test_a_queue_on_a_topic_that_a_group_has_read_needs_its_start(page, admin, producer, change, faults):
    faults.expect_refused(400, url="CreateQueue")
    admin.create_topic("chores", partition_count=1)
    producer.send_many("chores", [b"x"] * 3).result()
    admin.set_group_offsets("audit", {TopicPartition("chores", 0): 2})
    page.goto("#/queues")
    expect(refusal_of(open_dialog(page, "Create queue", {"Name": "chores"}))).to_contain_text("--from-start")
    screenshot(page, "changes/create-a-queue-without-a-start")
    page.keyboard.press("Escape")
    change("Create queue", {"Name": "chores", "Start at": "The topic's oldest message (--from-start)"})
    assert admin.describe_queue("chores").counts.ready == 3
    page.goto("about:blank")  # before the queue is deleted


def test_bindings_that_would_drop_waiting_messages_are_refused(page, admin, producer, faults):
    faults.expect_refused(400, url="UpdateConfigs")
    admin.create_queue("till", topic="sales", partition_count=1, bindings=["order.#"])
    for _ in range(2):
        producer.publish("sales", b"x", route="order.paid")
    page.goto("#/queues/till/settings")
    setting = "odradek.share.bindings"
    dialog = open_dialog(page, f"Change {setting}", {setting: "sales:refund.#"})
    expect(refusal_of(dialog)).to_contain_text("would drop 2 waiting messages")
    screenshot(page, "changes/bindings-that-drop")
    assert admin.describe_queue("till").counts.ready == 2
    page.goto("about:blank")


def test_a_dead_letter_is_redriven_and_a_queue_is_purged_and_deleted(
    page, nodes, admin, producer, change, faults
):
    admin.create_queue("jobs", partition_count=1)
    with QueueConsumer(nodes.grpc, "jobs") as worker:
        for number in range(3):
            producer.publish("jobs", f"job {number}".encode())
            worker.reject(worker.receive(), reason=f"no printer {number}")
    page.goto("#/queues/jobs/dead")
    expect(page.locator("tr.record")).to_contain_text(["no printer 0", "no printer 1", "no printer 2"])
    expect(page.locator(".figures")).to_contain_text("Dead 3")
    change("Redrive", {"At most": "1"}, effect="Makes 1 dead message of jobs ready")
    expect(page.locator("tr.record")).to_have_count(2)
    with QueueConsumer(nodes.grpc, "jobs") as worker:
        message = worker.receive()
        assert message.value == b"job 0"
        worker.accept(message)

    producer.publish("jobs", b"waiting")
    change("Purge", name="jobs", effect="Drops 2 messages")
    expect(page.locator(".figures")).to_contain_text("Dead 0")
    expect(page.locator(".figures")).to_contain_text("Ready 1")
    change("Purge", {"Messages": "Ready, delayed and backing off"}, "jobs")
    expect(page.locator(".figures")).to_contain_text("Ready 0")
    faults.expect_refused(404)
    change("Delete", name="jobs")
    assert "jobs" not in list(admin.list_queues())


def test_a_search_can_be_cleared_after_its_table_has_become_short(page, admin):
    for topic, count in ("wide", 12), ("single", 1):
        admin.create_topic(topic, partition_count=count)
        admin.set_group_offsets("audit", {TopicPartition(topic, at): 0 for at in range(count)})
    page.goto("#/groups/audit")
    search, rows = page.get_by_label("Search offsets"), page.locator("tbody tr")
    search.fill("narrow")
    admin.delete_group_offsets("audit", [TopicPartition("single", 0)])
    page.get_by_role("link", name="Access").click()
    expect(search).to_have_count(0)
    page.go_back()
    expect(page.locator("main")).to_contain_text("0 of 12")
    search.fill("")
    expect(rows).to_have_count(12)


def test_a_refused_change_says_why_and_keeps_what_was_typed(page, faults):
    faults.expect_refused(409, url="CreateTopic")
    page.goto("#/topics")
    dialog = open_dialog(page, "Create topic", {"Name": "orders"})
    dialog.get_by_role("button", name="Create").click()
    expect(dialog.get_by_role("alert")).to_contain_text("already exists")
    expect(dialog.get_by_label("Name")).to_have_value("orders")
    page.goto("#/groups/billing")
    expect(open_dialog(page, "Reset offsets")).to_contain_text("Stop its consumers first")
