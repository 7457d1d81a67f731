"""Makes nodes fail while the console is open. This file runs last, because the shop is not the same afterwards."""

import pytest
from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, refusal_of, screenshot, submit
from tests.support.waiting import wait_until

RECOVERY_MS = 60_000


def test_a_node_behind_a_cut_link_is_not_shown_as_down(page):
    def with_cut_links(route):
        answer = route.fetch().json()
        _, second, third = answer["nodes"]
        second["reachable"] = third["reachable"] = False
        second["condition"] |= {"isSetAside": True, "whyOutOfService": "it is set aside"}
        route.fulfill(json=answer)

    page.route("**/ListNodes", with_cut_links)
    page.goto("")
    table = page.get_by_role("table", name="Nodes")
    expect(table.get_by_role("row", name="Node 2")).to_contain_text("set aside")
    expect(table.get_by_role("row", name="Node 3")).to_contain_text("cut off")
    expect(page.locator(".health")).to_contain_text("2 of 3 brokers up")
    page.unroute_all(behavior="ignoreErrors")


@pytest.mark.long
def test_a_killed_node_is_shown_as_gone_and_the_page_keeps_working(nodes, admin, new_page, faults):
    faults.expect_refused(503, 504)  # until the cluster has noticed
    # New dead letters need attention too, and so do the messages that have waited since the first test.
    admin.purge_queue("emails", dead=True)
    admin.purge_queue("emails")
    admin.create_topic("survivors", partition_count=3)
    lost = nodes.controller()
    other = new_page(nodes.urls[lost])
    page = new_page(nodes.urls[lost % 3 + 1])
    row = page.get_by_role("table", name="Nodes").get_by_role("row", name=f"Node {lost}")
    for one in page, other:
        one.goto("")
        expect(one.locator("main")).to_contain_text("3 of 3 brokers up")
    expect(row).to_contain_text("up")

    faults.expect_refused("ERR_", url=nodes.urls[lost])
    nodes.kill(lost)
    expect(row).to_contain_text("down", timeout=RECOVERY_MS)
    expect(page.locator(".health")).to_contain_text(f"cluster decommission {lost}", timeout=RECOVERY_MS)
    expect(page.locator(".health")).to_contain_text("The cluster works, but needs attention")
    expect(page.get_by_role("table", name="Voters").get_by_role("row", name=f"Node {lost}")).to_contain_text(
        "does not answer"
    )
    assert_accessible(page)
    screenshot(page, "node-down", full_page=True)
    expect(other.get_by_role("alert")).to_contain_text("does not answer")
    expect(other.locator("main")).not_to_contain_text("The cluster is well")
    screenshot(other, "own-node-down")

    page.goto("#/topics/survivors")
    expect(page.locator(".page-head")).to_contain_text("under-replicated")
    submit(open_dialog(page, "Publish", {"Value": "still here"}))
    expect(page.locator("tr.record")).to_contain_text(["still here"])

    nodes.start([lost])
    expect(other.locator("main")).to_contain_text("The cluster is well", timeout=RECOVERY_MS)
    expect(other.get_by_role("alert")).to_have_count(0)


def test_without_a_partition_a_list_says_so_and_a_purge_drops_nothing(page, nodes, admin, producer, faults):
    faults.expect_refused(503, 504)
    admin.create_topic("single", assignments=[[1], [3]])
    admin.create_queue("single")
    for partition in 0, 1:
        producer.publish("single", b"old", partition=partition)
    nodes.stop(3)
    page.goto("#/queues/single")
    expect(refusal_of(open_dialog(page, "Purge"), "single")).to_contain_text("nothing was dropped")
    screenshot(page, "changes/purge-without-a-leader")
    page.goto("#/topics/single")
    expect(page.locator("main")).to_contain_text("Messages of partition 1 are missing")
    expect(refusal_of(open_dialog(page, "Purge"), "single")).to_contain_text("nothing was deleted")
    page.keyboard.press("Escape")
    nodes.start([3])
    expect(page.locator("tr.record")).to_have_count(2)
    expect(page.locator("main")).not_to_contain_text("are missing")
    wait_until(lambda: admin.describe_queue("single").counts.ready == 2)
    page.goto("about:blank")  # before the queue is deleted


def test_without_a_majority_no_list_claims_to_be_empty(page, nodes, faults):
    faults.expect_refused(503, 504)
    page.goto("")
    expect(page.locator("main")).to_contain_text("3 of 3 brokers up")
    nodes.kill(2, 3)
    expect(page.locator(".health")).to_contain_text("1 of 3 brokers up")
    expect(page.locator(".health")).to_contain_text("Nodes 2, 3 do not answer", timeout=RECOVERY_MS)
    page.goto("#/groups")
    expect(page.locator("main")).to_contain_text("This list is incomplete", timeout=RECOVERY_MS)
    expect(page.locator("main")).not_to_contain_text("No groups")
