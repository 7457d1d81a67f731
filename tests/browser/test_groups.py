"""Finds the groups that lag, and moves one partition of a group."""

import confluent_kafka
import pytest
from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, run_command, screenshot, submit

from odradek.client import TopicPartition


@pytest.fixture(autouse=True)
def _parcels(admin, producer):
    admin.create_topic("parcels", partition_count=3)
    for partition in [0, 1, 2] * 5:
        producer.publish("parcels", b"x", partition=partition)


def commit(admin, group, *offsets):
    admin.set_group_offsets(group, {TopicPartition("parcels", index): at for index, at in enumerate(offsets)})


def test_the_groups_of_a_topic_sort_by_lag_over_all_pages(page, admin):
    for number in range(51):
        commit(admin, f"depot-{number}", 5, 5, 2)
    commit(admin, "depot-last", 1)
    page.goto("#/topics/parcels/groups")
    expect(page.locator("main")).to_contain_text("52 in all")
    page.get_by_role("button", name="Lag", exact=True).click()
    first = page.locator("tbody tr").first.locator("td")
    expect(first).to_contain_text(["depot-last", "up to 14", "s"])
    screenshot(page, "groups-of-a-topic")
    page.goto("#/groups")
    expect(page.locator("main")).to_contain_text("billing")
    page.get_by_label("Search groups").fill("depot")
    page.get_by_role("button", name="Lag", exact=True).click()
    expect(first).to_contain_text(["depot-last", "up to 14"])


def test_the_lag_in_time_stays_while_the_rows_move(page, admin):
    commit(admin, "depot-a", 5, 5, 5)
    commit(admin, "depot-b", 1)
    page.goto("#/topics/parcels/groups")
    ages = page.locator("tbody td:last-child")
    expect(ages).to_contain_text(["0", "s"])
    page.route("**/ListGroupLags", lambda route: None)
    page.get_by_role("button", name="Lag", exact=True).click()
    expect(page.locator("tbody tr").first).to_contain_text("depot-b")
    expect(ages).to_contain_text(["s", "0"])


def test_a_topic_lists_its_queues_with_its_groups(page, admin):
    admin.create_queue("couriers", topic="parcels")
    page.goto("#/topics/parcels/groups")
    expect(page.get_by_role("table", name="Queues").get_by_role("link")).to_have_text(["couriers"])


@pytest.mark.parametrize("by", ["console", "command"])
def test_one_record_is_skipped_and_one_partition_is_reset(page, admin, tmp_path, by):
    commit(admin, "depot", 1, 4)
    admin.delete_records({TopicPartition("parcels", 0): 2})
    page.goto("#/groups/depot")
    expect(page.locator(".figures")).to_contain_text("up to 9")
    screenshot(page, "group-without-a-commit")
    for button, effect, offsets in [
        ("Skip one record of parcels/0", "skip the record at offset 2 of parcels/0", [3, 4]),
        ("Reset parcels/1", "read 4 records again.", [3, 0]),
    ]:
        dialog = open_dialog(page, button)
        expect(dialog).to_contain_text(effect)
        if by == "console":
            assert_accessible(page)
            screenshot(page, f"changes/{button.split()[0].lower()}-in-a-partition")
            submit(dialog)
        else:
            run_command(dialog, tmp_path)
            page.keyboard.press("Escape")
        assert [one.offset for one in admin.list_group_offsets("depot")] == offsets


def test_an_aborted_record_is_skipped_alone(page, admin, nodes):
    commit(admin, "depot", 5)
    with confluent_kafka.Producer({"bootstrap.servers": nodes.bootstrap, "transactional.id": "van"}) as van:
        van.init_transactions(30)
        for end in van.abort_transaction, van.commit_transaction, van.abort_transaction:
            van.begin_transaction()
            van.produce("parcels", b"x", partition=0)
            van.flush(30)
            end(30)
    page.goto("#/groups/depot")
    for offset, effect in (6, "consumer gets offset 7 next"), (8, "at offset 7 of"), (10, "at offset 9 of"):
        dialog = open_dialog(page, "Skip one record of parcels/0")
        expect(dialog).to_contain_text(effect)
        submit(dialog)
        expect(page.get_by_role("link", name=str(offset), exact=True)).to_be_visible()
    expect(page.get_by_role("button", name="Skip one record of parcels/0")).to_have_count(0)


def test_the_command_of_a_reset_also_moves_partitions_without_a_commit(page, admin, tmp_path):
    commit(admin, "depot", 1)
    page.goto("#/groups/depot")
    run_command(open_dialog(page, "Reset offsets"), tmp_path)
    assert [one.offset for one in admin.list_group_offsets("depot")] == [0, 0, 0]


def test_a_reset_counts_no_records_beyond_the_end(page, nodes):
    with confluent_kafka.Consumer({"bootstrap.servers": nodes.bootstrap, "group.id": "depot"}) as consumer:
        consumer.commit(offsets=[confluent_kafka.TopicPartition("parcels", 0, 99)], asynchronous=False)
    page.goto("#/groups/depot")
    expect(open_dialog(page, "Reset parcels/0")).to_contain_text("read 5 records again.")


def test_a_group_that_stopped_before_its_first_commit_is_given_a_topic(page, admin):
    commit(admin, "depot", 0)
    admin.delete_group_offsets("depot", [TopicPartition("parcels", 0)])
    page.goto("#/groups/depot")
    dialog = open_dialog(page, "Reset offsets", {"Topic": "parcel"})
    expect(dialog).to_contain_text("There is no such topic")
    dialog.get_by_label("Topic").fill("parcels")
    expect(dialog).to_contain_text("will now read older records")
    submit(dialog)
    expect(page.get_by_role("button", name="Skip one")).to_have_count(3)


def test_the_pages_of_the_preview_reset_nothing(page, admin, producer):
    admin.create_topic("wide", partition_count=101, replication_factor=1)
    producer.publish("wide", b"x", partition=0)
    admin.set_group_offsets("depot", {TopicPartition("wide", 0): 1})
    page.goto("#/groups/depot")
    dialog = open_dialog(page, "Reset offsets")
    for button, shown in ("Next page", "51–100"), ("Next page", "101–101"), ("Previous page", "51–100"):
        dialog.get_by_label(button).click()
        expect(dialog).to_contain_text(f"{shown} of 101")
    screenshot(page, "changes/reset-many-partitions")
    assert [one.offset for one in admin.list_group_offsets("depot")] == [1]
