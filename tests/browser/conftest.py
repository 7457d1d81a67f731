"""The fixtures of the console's tests: live nodes, and pages in Chromium whose faults fail the test.

Playwright occupies the thread's event loop, so these tests are not `async` and use `odradek.client.sync`. Wait with
`expect`: the console's content security policy forbids the `eval` of `page.wait_for_function`.
"""

import contextlib
import re

import pytest
from playwright.sync_api import expect, sync_playwright
from tests.browser.demo import Shop
from tests.browser.nodes import Nodes, SecuredNodes
from tests.browser.pages import Faults, screenshot
from tests.support.clients.chromium import FLAGS, TIMEOUT_MS, browser_context, find_chromium

from odradek.client.sync import Admin, Producer

expect.set_options(timeout=TIMEOUT_MS)


@pytest.fixture(scope="session", autouse=True)  # first of all, so that a missing browser fails at once
def browser():
    program = find_chromium()
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=FLAGS)


@pytest.fixture(scope="session")
def _shop_nodes(tmp_path_factory):
    with Nodes(tmp_path_factory.mktemp("nodes")) as nodes:
        nodes.start()
        with Shop(nodes.grpc):
            yield nodes


@pytest.fixture
def nodes(_shop_nodes):
    """Three nodes without logins, with the shop of `demo`. All tests share them; a killed node is started again."""
    yield _shop_nodes
    if gone := _shop_nodes.nodes.keys() - set(_shop_nodes.running):
        _shop_nodes.start(gone)
        _shop_nodes.await_in_sync({"orders": 6}, 3)


@pytest.fixture
def admin(nodes):
    """A client that deletes the test's own topics and groups afterwards, so that they are in no screenshot."""
    with Admin(nodes.grpc) as client:
        topics, groups = (
            {one.name for one in client.list_topics()},
            {one.group_id for one in client.list_groups()},
        )
        yield client
        for one in list(client.list_groups()):
            if one.group_id not in groups:
                (client.delete_queue if one.type == "share" else client.delete_group)(one.group_id)
        for name in {one.name for one in client.list_topics()} - topics - {"_odradek_schemas"}:
            client.delete_topic(name)


@pytest.fixture
def producer(nodes, admin):
    with Producer(nodes.grpc) as client:
        yield client


@pytest.fixture(scope="session")
def secured(tmp_path_factory):
    """Three nodes with logins and ACLs, and the users of `nodes.PASSWORDS`."""
    with SecuredNodes(tmp_path_factory.mktemp("secured")) as nodes:
        nodes.start()
        nodes.fill()
        yield nodes


@pytest.fixture
def faults():
    """What went wrong in this test's pages. A test that provokes refusals calls its `expect_refused` first."""
    return Faults()


@pytest.fixture
def new_page(browser, faults):
    """`new_page(url, **options)` is an empty tab in a new profile, whose `goto("#/topics")` is relative to `url`.

    `options` are those of Playwright's `new_context`, such as `color_scheme="dark"` or `viewport`."""
    with contextlib.ExitStack() as opened:

        def new_page(url, **options):
            context = opened.enter_context(browser_context(browser, base_url=url, **options))
            faults.watch(context, url)
            return context.new_page()

        yield new_page


@pytest.fixture
def page(nodes, new_page):
    """An empty tab for the console of node 1."""
    return new_page(nodes.url)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Fail a test whose pages had faults, and keep pictures of the pages of a test that fails."""
    if "new_page" not in item.fixturenames:
        return (yield)
    found = item.funcargs["faults"].found
    pages = lambda: [page for context in item.funcargs["browser"].contexts for page in context.pages]  # noqa: E731
    try:
        result = yield
        for page in pages():
            page.evaluate("0")  # Playwright delivers events only during a call
        assert not found, "the page had faults"
        return result
    except Exception as error:
        for fault in found:
            error.add_note(fault)
        for number, page in enumerate(pages()):
            with contextlib.suppress(Exception):
                name = re.sub(r"\W+", "-", item.name)[:100]
                error.add_note(f"see {screenshot(page, f'failed/{name}-{number}', timeout=3000)}")
        raise
