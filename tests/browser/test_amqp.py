"""AMQP's queues, exchanges, bindings and policies in the console."""

import json
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect
from tests.browser.pages import (
    MARKUP,
    assert_accessible,
    assert_only_text,
    open_dialog,
    refusal_of,
    run_command,
    screenshot,
    stop_reloading,
    submit,
)
from tests.support.clients.amqp_admin import bind, channel_of, declare, exchange, publish
from tests.support.processes.servers import HOST, Odradek, Server, free_port

from odradek.client.policies import AmqpPolicy
from odradek.client.sync import Admin


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    """The listeners of a running node."""
    at = {name: f"{HOST}:{free_port()}" for name in ("amqp", "http", "grpc")}
    settings = {f"odradek.{name}.listener": one for name, one in at.items()}
    with Server(Odradek(), tmp_path_factory.mktemp("node"), settings) as node:
        node.start()
        yield at


@pytest.fixture
def client(addresses):
    with channel_of(SimpleNamespace(amqp_url=f"amqp://{addresses['amqp']}")) as client:
        yield client


@pytest.fixture
def page(addresses, new_page):
    return new_page(f"http://{addresses['http']}/")


def test_a_queue_is_found_by_its_binding_and_deleted_with_its_consumer(client, page, faults):
    exchange(client, "events", "topic")
    exchange(client, "unused", "fanout")
    declare(client, "jobs", {"x-max-priority": 3})
    bind(client, "events", "jobs", "order.#")
    bind(client, "amq.headers", "jobs", arguments={"kind": "mail"})
    publish(client, "events", "order.new", b"hello", content_type="text/plain")
    page.goto("#/queues")
    page.get_by_role("link", name="AMQP exchanges").click()
    expect(page.locator("tbody tr")).to_contain_text(['{"kind": "mail"}', "order.#", "unused"])
    assert_accessible(page)
    screenshot(page, "amqp/exchanges")
    page.get_by_role("link", name="amqp.jobs").first.click()
    page.locator("tr.record").click()
    for text in "AMQP queue jobs in virtual host /", "no limit", '{"content_type": "text/plain"}':
        expect(page.locator("main")).to_contain_text(text)
    screenshot(page, "amqp/queue")
    page.get_by_role("link", name="Bindings").click()
    expect(page.locator("tbody tr")).to_contain_text(["amq.headers", "order.#"])
    assert_accessible(page)
    client.call(1, "Basic.Consume", queue="jobs")
    expect(page.locator(".figures")).to_contain_text("Workers 1")
    faults.expect_refused(404)
    submit(open_dialog(page, "Delete"), "amqp.jobs")
    client.expect(1, "Basic.Cancel")
    # The list has the queue until its group has gone too. The next test would ask for its details.
    page.goto("#/queues")
    expect(page.locator("main")).to_contain_text("No queues")


def test_a_policy_is_set_shown_on_its_queue_and_deleted(client, page, tmp_path):
    declare(client, "orders", {"x-single-active-consumer": True, "x-consumer-timeout": 120_000})
    page.goto("#/queues")
    page.get_by_role("link", name="AMQP policies").click()
    fields = {
        "Name": MARKUP,
        "Pattern": "^orders$",
        "Definition": '{"max-length": 5}',
        "Applies to": "queues",
    }
    dialog = open_dialog(page, "Set policy", fields)
    assert_accessible(page)
    screenshot(page, "amqp/set-policy")
    submit(dialog, MARKUP)
    expect(page.locator("tbody tr")).to_contain_text(["^orders$"])
    assert_only_text(page)
    assert_accessible(page)
    screenshot(page, "amqp/policies")

    definition = '{"max-length": 1, "overflow": "reject-publish"}'
    run_command(open_dialog(page, f"Change {MARKUP}", {"Definition": definition}), tmp_path)
    publish(client, "", "orders", b"fills it")
    page.goto("#/queues")
    expect(page.locator("tbody .badge")).to_have_text(["full", "single active consumer"])
    screenshot(page, "amqp/queues")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download definitions").click()
    assert [one["name"] for one in json.loads(download.value.path().read_text())["policies"]] == [MARKUP]
    page.get_by_role("link", name="amqp.orders").click()
    expect(page.locator(".notice")).to_contain_text("is full, and refuses publishers")
    rules = page.locator(".facts")
    for text in "1 ready message, then it refuses publishers", '"x-max-length": 1', "stand by", "2 min":
        expect(rules).to_contain_text(text)
    assert_only_text(page)
    assert_accessible(page)
    for _ in range(2):
        client.call(1, "Basic.Consume", queue="orders")
    page.get_by_role("link", name="Workers").click()
    for role in "Active", "Stands by":
        expect(page.get_by_role("cell", name=role, exact=True)).to_have_count(1)
    screenshot(page, "amqp/rules")

    rules.get_by_role("link").click()
    submit(open_dialog(page, f"Delete {MARKUP}"))
    expect(page.locator("main")).to_contain_text("No policies")


def test_a_policy_needs_a_pattern_and_replaces_only_what_was_shown(addresses, page, faults):
    faults.expect_refused(400, url="SetPolicy")
    first = AmqpPolicy("ae", "^orders", {"alternate-exchange": "lost"})
    second = first._replace(priority=1)
    page.goto("#/policies")
    dialog = open_dialog(page, "Set policy", {"Name": "ae", "Definition": '{"message-ttl": 3000}'})
    expect(dialog).to_contain_text("Enter a pattern")
    expect(dialog.get_by_role("button", name="Save")).to_be_disabled()
    dialog.get_by_label("Pattern").fill("^tasks")
    stop_reloading(page)
    with Admin(addresses["grpc"]) as admin:
        admin.set_policy(first)
        expect(refusal_of(dialog)).to_contain_text("exists, and is not changed")
        page.reload()
        expect(open_dialog(page, "Set policy", {"Name": "ae"})).to_contain_text("The policy ae exists")
        screenshot(page, "amqp/set-policy-that-exists")
        page.keyboard.press("Escape")

        dialog = open_dialog(page, "Change ae", {"Priority": "5"})
        admin.set_policy(second, replace=True)
        expect(refusal_of(dialog)).to_contain_text("The policy ae has changed meanwhile")
        assert list(admin.list_policies()) == [second]
        page.reload()
        submit(open_dialog(page, "Change ae", {"Priority": "5"}))
        assert list(admin.list_policies()) == [first._replace(priority=5)]
        admin.delete_policy("ae")
