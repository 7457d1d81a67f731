"""What users with few rights, a read-only console and other sites get."""

import http.server
import threading

import pytest
from playwright.sync_api import expect
from tests.browser.nodes import PASSWORDS, Nodes
from tests.browser.pages import (
    assert_accessible,
    open_dialog,
    refresh,
    run_command,
    screenshot,
    stop_reloading,
)

from odradek.client import TopicPartition
from odradek.client.descriptions import Acl
from odradek.client.sync import Admin, Producer, QueueConsumer


@pytest.fixture(scope="module")
def owner(secured):
    with Admin(secured.grpc, security=secured.login("admin")) as admin:
        admin.set_group_offsets("accounting", {TopicPartition("payments", 0): 1})
        admin.create_queue("reminders")
        yield admin


@pytest.fixture
def page(secured, owner, new_page):
    return new_page(secured.url)


def log_in(page, user, password=None):
    page.get_by_label("User name").fill(user)
    page.get_by_label("Password").fill(password or PASSWORDS[user])
    page.keyboard.press("Enter")


def test_a_login_leads_to_the_linked_page_and_a_logout_ends_it(page, faults):
    faults.expect_refused(401)
    page.goto("#/topics/payments")
    log_in(page, "admin", "wrong")
    expect(page.get_by_role("alert")).to_contain_text("Authentication failed")
    assert_accessible(page)
    screenshot(page, "login")
    log_in(page, "admin")
    expect(page.locator("tr.record")).to_have_count(3)
    page.goto("#/access/users")
    page.reload()
    expect(page.locator("tbody tr")).to_contain_text(sorted(PASSWORDS))
    assert PASSWORDS["admin"] not in page.evaluate(
        "JSON.stringify([localStorage, sessionStorage, document.cookie])"
    )
    page.get_by_label("Log out").click()
    expect(page.get_by_label("User name")).to_be_visible()
    page.reload()
    expect(page.get_by_label("User name")).to_be_visible()


def test_a_changed_password_ends_the_login(page, owner, faults):
    faults.expect_refused(401, 403)
    owner.set_user("visitor", "first")
    page.goto("#/topics")
    log_in(page, "visitor", "first")
    expect(page.locator("main")).to_contain_text("No topics that you may see")
    stop_reloading(page)
    for password in "second", "first":
        owner.set_user("visitor", password)
    refresh(page)
    expect(page.locator("main")).to_contain_text("Your password has changed.")
    page.reload()
    log_in(page, "visitor", "first")
    expect(page.locator("main")).to_contain_text("No topics that you may see")
    owner.delete_user("visitor")
    expect(page.locator("main")).to_contain_text("Your user has been deleted.")


def test_a_logout_leaves_nothing_and_is_repeated_if_its_request_is_lost(page, faults):
    def status_of_the_session():
        headers = {"authorization": f"Session {session}"}
        return page.request.post("odradek.v1.TopicService/ListTopics", data={}, headers=headers).status

    faults.expect_refused("ERR_FAILED", url="logout")
    page.goto("#/topics")
    log_in(page, "admin")
    page.get_by_label("Search topics").fill("payments")
    page.goto("#/topics/payments/messages?q=secret")
    session = page.evaluate("localStorage.getItem('odradek.session/')")
    page.route("**/console/logout", lambda route: route.abort())
    page.get_by_label("Log out").click()
    expect(page.locator("main")).to_contain_text("has not confirmed your logout")
    screenshot(page, "logout-lost")
    assert status_of_the_session() == 200
    page.unroute("**/console/logout")
    refresh(page)
    expect(page.locator("main")).not_to_contain_text("has not confirmed")
    assert status_of_the_session() == 401
    assert session not in page.evaluate("JSON.stringify(localStorage)")

    log_in(page, "reader")
    expect(page.locator("tbody a")).to_have_text(["orders"])
    expect(page.get_by_label("Search topics")).to_have_value("")


def test_a_team_that_may_describe_the_cluster_gets_its_own_queues_only(page, secured, owner):
    rights = [Acl("User:ops", "all", kind, "team-a.", prefixed=True) for kind in ("topic", "group")]
    rights.append(Acl("User:ops", "describe", "cluster", "kafka-cluster"))
    owner.set_user("ops", "ops-secret")
    owner.create_acls(rights)
    owner.create_queue("team-a.mails", partition_count=1)
    security = secured.login("admin")
    with (
        Producer(secured.grpc, security=security) as producer,
        QueueConsumer(secured.grpc, "team-a.mails", security=security) as worker,
    ):
        producer.publish("team-a.mails", b"mail")
        worker.reject(worker.receive())
    page.goto("#/queues")
    log_in(page, "ops", "ops-secret")
    expect(page.locator("tbody a")).to_have_text(["team-a.mails"])
    page.goto("#/groups")
    expect(page.get_by_role("table", name="Groups").get_by_role("link")).to_have_text(["team-a.mails"])
    page.goto("#/overview")
    findings = page.get_by_role("list", name="Findings")
    expect(findings).to_be_visible()
    if (more := page.get_by_role("button", name="Show all")).count():
        more.click()
    screenshot(page, "overview-of-a-team")
    expect(findings.get_by_role("link", name="team-a.mails", exact=True)).to_be_visible()
    expect(findings).not_to_contain_text("Could not look at the queues")
    expect(findings).not_to_contain_text("Could not look at the groups")
    page.goto("about:blank")
    owner.delete_user("ops")


def test_a_user_without_rights_sees_nothing(page, faults):
    faults.expect_refused(403)
    bodies = []
    page.on(
        "requestfinished",
        lambda request: request.method == "POST" and bodies.append(request.response().text()),
    )
    page.goto("")
    log_in(page, "guest")
    for address, text in {
        "overview": "You may not describe this cluster",
        "topics": "No topics that you may see",
        "groups": "No groups",
        "queues": "No queues",
        "transactions": "No open transactions",
        "topics/orders": "can allow it",
        "topics/orders/messages/0/0": "can allow it",
        "access/users": "can allow it",
        "access/acls": "can allow it",
        "access/quotas": "can allow it",
        "nodes/1": "can allow it",
    }.items():
        page.goto(f"#/{address}")
        expect(page.locator("main")).to_contain_text(text)
    assert len(bodies) > 10
    assert not [
        one for one in ("payments", "record 0", "accounting", "reminders", "reader") if one in str(bodies)
    ]


def test_a_reader_sees_its_topic_and_cannot_write_to_it(page, faults):
    page.goto("#/topics")
    log_in(page, "reader")
    expect(page.locator("tbody a")).to_have_text(["orders"])
    page.get_by_role("link", name="orders").click()
    expect(page.locator("tr.record")).to_have_count(3)
    faults.expect_refused(403, url="Publish")
    dialog = open_dialog(page, "Publish", {"Value": "not mine"})
    expect(dialog).to_contain_text("--username reader")
    dialog.get_by_role("button", name="Publish").click()
    expect(dialog.get_by_role("alert")).to_contain_text("can allow it")


def test_a_shown_command_logs_in_as_the_user(page, owner, tmp_path):
    page.goto("#/topics/payments/settings")
    log_in(page, "admin")
    dialog = open_dialog(page, "Change segment.ms", {"segment.ms": "3600000"})
    run_command(dialog, tmp_path, ODRADEK_PASSWORD=PASSWORDS["admin"])
    assert owner.get_topic("payments").configs == {"segment.ms": "3600000"}


def test_a_long_list_is_searched_whole_and_shown_in_pages(page, owner):
    acls = [Acl(f"User:service-{number}", "read", "topic", "events") for number in range(2500)]
    for first in range(0, len(acls), 500):
        owner.create_acls(acls[first : first + 500])
    page.goto("#/access/acls")
    log_in(page, "admin")
    expect(page.locator("main")).to_contain_text("1–50 of 2,501")
    page.get_by_role("button", name="Principal").click()
    page.get_by_label("Next page").click()
    expect(page.locator("tbody tr").first).to_contain_text("service-49")
    expect(page.locator("tbody tr")).to_have_count(50)
    assert_accessible(page)
    page.get_by_label("Search acls").fill("service-999")
    expect(page.locator("tbody tr")).to_have_count(1)


def test_a_read_only_console_says_so_and_offers_no_change(new_page, tmp_path):
    with Nodes(tmp_path, {"odradek.http.api": "read-only"}) as nodes:
        nodes.start()
        page = new_page(nodes.url)
        page.goto("")
        expect(page.get_by_text("Read-only")).to_be_visible()
        expect(page.get_by_role("button", name="Create topic")).to_be_disabled()
        expect(page.locator("main")).to_contain_text("The cluster is well")
        screenshot(page, "new-cluster")
        page.goto("about:blank")  # or its next poll would find the node gone


@pytest.fixture
def other_site():
    class EmptyPage(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("content-type", "text/html")
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def test_another_site_can_neither_read_nor_change_nor_frame_but_link(browser, nodes, admin, other_site):
    attempt = """([url, mode, type]) =>
        fetch(url, {method: "POST", mode, headers: {"content-type": type}, body: '{"name": "forged"}'})
        .then((response) => response.text(), () => "")"""
    with browser.new_context() as context:
        page = context.new_page()
        page.goto(other_site)
        for method in "CreateTopic", "GetTopic":
            for mode, kind in ("cors", "application/json"), ("no-cors", "text/plain"):
                assert (
                    page.evaluate(attempt, [f"{nodes.url}odradek.v1.TopicService/{method}", mode, kind]) == ""
                )
        assert "forged" not in [one.name for one in admin.list_topics()]
        page.set_content(f'<iframe src="{nodes.url}"></iframe><a href="{nodes.url}#/topics">console</a>')
        assert page.frames[1].url.startswith("chrome-error:")
        page.get_by_role("link").click()
        expect(page.locator("tbody")).to_contain_text("orders")
