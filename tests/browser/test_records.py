"""Deletes keys wherever they are, and downloads only what is committed."""

import json
from base64 import b64encode
from contextlib import suppress

from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, run_command, screenshot, submit

from odradek.client.sync import Producer
from odradek.proto.kafka.partitioner import partition_for


def elsewhere(key):
    """Return the two of three partitions that the node would not choose."""
    return sorted({0, 1, 2} - {partition_for(key, 3)})


def written(page, key, value):
    """Return the partitions of the records of `people` that have this key and value."""
    found = page.request.post(
        "odradek.v1.RecordService/ReadRecords", data={"topic": "people", "limit": 1000}
    ).json()
    wanted = b64encode(key).decode(), value and b64encode(value).decode()
    return sorted(
        one["partition"]
        for one in found["records"]
        if (one["record"]["key"], one["record"].get("value")) == wanted
    )


def test_the_key_of_a_record_is_deleted_with_its_bytes_in_its_partition(page, admin, producer, tmp_path):
    admin.create_topic("people", partition_count=3, configs={"cleanup.policy": "compact"})
    keys = [b"customer-3", b"\0\xff", b"", b"long" * 140_000]
    for number, key in enumerate(keys):
        partition = elsewhere(key)[0]
        producer.publish("people", json.dumps(f"Müller {number}").encode(), key, partition=partition)
        page.goto(f"#/topics/people/messages?q=MÜLLER {number}")
        page.locator("tr.record", has_text=f"ller {number}").click()
        dialog = open_dialog(page, "Delete this key")
        expect(dialog).to_contain_text(f"partition {partition} of people. Compaction then deletes")
        if number < 2:
            assert run_command(dialog, tmp_path, "-v").startswith(f"people/{partition}@")
        if number == 1:
            assert_accessible(page)
            screenshot(page, "changes/delete-this-key")
        submit(dialog)
        assert written(page, key, None) == [partition] * (2 if number < 2 else 1)


def test_a_published_tombstone_needs_its_partition_if_there_are_several(page, admin):
    admin.create_topic("people", partition_count=3)
    admin.create_topic("single", partition_count=1)
    page.goto("#/topics/people")
    dialog = open_dialog(page, "Publish", {"Key": "anna", "A tombstone": True})
    expect(dialog).to_contain_text("Enter the partition that has this key")
    expect(dialog.get_by_role("button", name="Publish")).to_be_disabled()
    partition = elsewhere(b"anna")[0]
    dialog.get_by_label("Partition").fill(str(partition))
    expect(dialog).to_contain_text(f"partition {partition} of people. The topic is not compacted")
    screenshot(page, "changes/publish-a-tombstone")
    submit(dialog)
    assert written(page, b"anna", None) == [partition]
    page.goto("#/topics/single")
    submit(open_dialog(page, "Publish", {"Key": "anna", "A tombstone": True}))


def test_a_download_has_only_what_is_committed_by_then(page, nodes, admin, producer):
    def downloaded():
        with page.expect_download() as download:
            page.get_by_role("button", name="Download", exact=True).click()
        return [json.loads(line)["value"] for line in download.value.path().read_text().splitlines()]

    admin.create_topic("drafts", partition_count=1)
    with Producer(nodes.grpc, transactional_id="downloader") as drafter:
        with suppress(InterruptedError), drafter.transaction():
            drafter.publish("drafts", b"aborted")
            raise InterruptedError
        with drafter.transaction():
            drafter.publish("drafts", b"late")
            producer.publish("drafts", b"plain")
            page.goto("#/topics/drafts/messages?from=oldest&show=all")
            assert downloaded() == ["plain"]
            expect(page.locator("body")).to_contain_text("Saved 1 of 3 messages")
            screenshot(page, "download")
        with drafter.transaction():
            drafter.publish("drafts", b"after the marker")
            assert downloaded() == ["late", "plain"]
