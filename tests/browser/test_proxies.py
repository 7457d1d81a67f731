"""What the console shows when a proxy answers in the node's place, or the node does not know its host name."""

from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, refresh, screenshot

PAGE = {"content_type": "text/html", "body": "<html><body><h1>of the proxy</h1></body></html>"}
ANSWERS = [
    ({"status": 502, **PAGE}, "does not answer (HTTP 502)"),
    ({"status": 200, **PAGE}, "may want a login"),
    ({"status": 504, "json": {"code": 504, "error": "of the proxy"}}, "does not answer (HTTP 504)"),
    ({"status": 503, "json": {"code": 503, "reason": "Gone", "message": "of the proxy"}}, "(HTTP 503)"),
    ({"status": 302, "headers": {"location": "/login"}}, "may want a login"),
    ({"status": 503, "body": "no healthy upstream"}, "(HTTP 503: no healthy upstream)"),
    ({"status": 401, **PAGE}, "may want a login"),
]


def test_an_answer_of_a_proxy_becomes_a_sentence_and_ends_the_verdict(page, faults):
    faults.expect_refused(401, 502, 503, 504)
    page.goto("")
    verdict = page.locator(".health h2")
    expect(verdict).to_contain_text("The cluster")
    for answer, said in ANSWERS:
        page.route("**", lambda route, _, answer=answer: route.fulfill(**answer))
        refresh(page)
        expect(page.get_by_role("alert")).to_contain_text(said)
        expect(verdict).to_contain_text("not known")
        for text in "of the proxy", "brokers up":
            expect(page.locator("main")).not_to_contain_text(text)
    screenshot(page, "proxy")
    page.unroute("**")
    refresh(page)
    expect(verdict).to_contain_text("The cluster")
    expect(page.get_by_role("alert")).to_have_count(0)


def test_json_of_a_proxy_is_no_session(page):
    page.route("**/console/session", lambda route: route.fulfill(json={"status": "maintenance"}))
    page.goto("")
    expect(page.get_by_role("alert")).to_contain_text("a proxy answers in its place")


def test_a_timeout_of_one_call_is_shown_in_its_place(page, faults):
    faults.expect_refused(504)
    page.route("**/odradek.v1.TopicService/*", lambda route: route.fulfill(status=504, **PAGE))
    page.goto("#/topics")
    expect(page.get_by_role("alert")).to_contain_text("HTTP 504")
    dialog = open_dialog(page, "Create topic", {"Name": "perhaps"})
    dialog.get_by_role("button", name="Create").click()
    expect(dialog).to_contain_text("The change may have been made")


def test_an_unknown_host_gets_a_page_that_names_the_setting(nodes, new_page, faults):
    faults.expect_refused(403)
    page = new_page(nodes.url.replace("127.0.0.1", "shop.localhost"))
    page.goto("")
    expect(page.locator("main")).to_contain_text("add the name to odradek.http.hosts")
    assert_accessible(page)
    screenshot(page, "unknown-host")
