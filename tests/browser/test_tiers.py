"""The page of a topic with tiered storage."""

from playwright.sync_api import expect
from tests.browser.nodes import Nodes
from tests.browser.pages import assert_accessible, screenshot
from tests.support.waiting import wait_until

from odradek.client.sync import Admin, Producer

TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "retention.ms": "-1"}


def test_a_topic_shows_its_tiers_and_failing_uploads(tmp_path, new_page):
    store = tmp_path / "store"
    settings = {"odradek.remote.storage.url": str(store), "log.retention.check.interval.ms": "200"}
    with Nodes(tmp_path, settings) as nodes:
        nodes.start()
        with Admin(nodes.grpc) as admin, Producer(nodes.grpc) as producer:

            def write():
                for _ in range(8):
                    producer.publish("events", bytes(400_000))

            admin.create_topic("events", partition_count=1, configs=TIERED)
            write()
            wait_until(lambda: admin.list_tiers("events")[0].local_start_offset == 6, 30, "the uploads")
            page = new_page(nodes.url)
            page.goto("#/topics/events/partitions")
            expect(page.locator(".page-head")).to_contain_text("2.29 MiB in the store")
            cells = page.get_by_role("table", name="Tiers").locator("tbody td")
            expect(cells).to_have_text(["0", "2.29 MiB", "3", "6", "781 KiB", "0 B", "–"])

            store.rename(tmp_path / "away")
            store.write_text("a file")
            write()
            expect(page.locator(".page-head")).to_contain_text("uploads fail")
            expect(cells.last).to_contain_text("The last upload failed")
            assert_accessible(page)
            screenshot(page, "tiers")
            page.close()  # it polls, and would log an error once the nodes have stopped
