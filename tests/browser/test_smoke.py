"""The console opens and shows the cluster's data."""

from playwright.sync_api import expect


def test_the_page_opens_and_leads_to_the_topics(page):
    page.goto("")
    page.get_by_role("navigation").get_by_role("link", name="Topics").click()
    expect(page.get_by_role("link", name="orders", exact=True)).to_be_visible()
