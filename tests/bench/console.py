"""`make bench SUITE=console`: how long a node's clients wait while people use the console, and how fast its pages open.

The loads are real pages in Chromium. A run of all of them at full size writes its section of docs/benchmarks.md.
"""

import argparse
import contextlib
import os
import re
import shutil
import statistics
import time
from collections import defaultdict

from playwright.sync_api import expect, sync_playwright
from tests.bench import growth, machine, report
from tests.bench.bystander import TOPIC
from tests.bench.growth_scenarios import Run, many_topics
from tests.bench.report import say
from tests.support.clients import wire
from tests.support.clients.chromium import FLAGS, browser_context, find_chromium
from tests.support.clients.large_requests import PATIENCE_S, Request, produce
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports

from odradek.storage.disk.descriptors import raise_limit

TABS = 50
#: The tabs are in several profiles, as if of several people. A profile opens at most six connections.
PROFILES = 10
WATCH_S = 20
ORDER = '{"id": "order-%d", "customer": "customer-17", "currency": "EUR", "note": "%s"}'


def write(run, topic, partitions, megabytes):
    """Write JSON of 500 bytes a record, in batches of 500 kB."""
    run.create(topic, partitions)
    batch = wire.record_batch([(ORDER % (at, "lorem ipsum " * 35)).encode() for at in range(1000)])
    with run.server.connect(PATIENCE_S) as connection:
        for _ in range(max(1, megabytes * 10**6 // (partitions * len(batch)))):
            assert not any(one.error for one in wire.produce(connection, {topic: range(partitions)}, batch))


def shows(page, text):
    expect(page.locator("main")).to_contain_text(text, timeout=PATIENCE_S * 1000)


def opens(page, address, text):
    """Load the console anew at an address, and return the seconds until it shows the text, by the page's clock."""
    page.goto("about:blank")
    page.goto(f"#/{address}", wait_until="commit")
    appears = """(text) => new Promise(function look(done) {
        if (document.querySelector("main")?.textContent.includes(text)) done(performance.now() / 1000);
        else setTimeout(look, 10, done);
    })"""
    return page.evaluate(appears, text)


def first_page(run, new_profile):
    page = new_profile().new_page()
    with run.row("No load"):
        time.sleep(5)
    with run.row("The first page after the start, for which the node loads the console") as figures:
        figures["takes"] = opens(page, "", "The cluster ")


def search(run, new_profile):
    megabytes, page = run.scaled(10_000), new_profile().new_page()
    write(run, "t", 6, megabytes)
    os.sync()
    opens(page, "topics/t", "50 messages")
    with run.row(f"Search {megabytes / 1000:g} GB in records of 500 B for a text"):
        page.goto("#/topics/t/messages?q=nowhere")
        shows(page, "No message matches")


def large_message(run, new_profile):
    run.create("t", 1, {"max.message.bytes": 11_000_000})
    run.ask(produce("t", [0], 10_000_000))
    page = new_profile().new_page()
    opens(page, "topics", "in all")
    with run.row("List, open and download a message of 10 MB"):
        page.goto("#/topics/t")
        page.locator("tr.record").click()
        with page.expect_download() as download:
            page.get_by_role("button", name="Download value").click()
        assert download.value.path().stat().st_size == 10_000_000


def long_list(run, page, address, what, rows):
    opens(page, "access", "No users")
    for words, text in ("the first rows", "1–50 of"), ("all rows", f"{rows:,} in all"):
        with run.row(f"Open the list of {what}, until {words} are there") as figures:
            figures["takes"] = opens(page, address, text)
        page.goto("about:blank")
        time.sleep(2)  # the node finishes what the page has asked for


def many_groups(run, new_profile):
    count, page = run.scaled(10_000), new_profile().new_page()
    offsets = [{"name": TOPIC, "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
    for number in range(count):
        run.ask(Request("OFFSET_COMMIT", group_id=f"g{number}", topics=offsets))
    long_list(run, page, "groups", f"{count:,} groups", count)


def many_tabs(run, new_profile):
    count, page = len(many_topics(run)), new_profile().new_page()
    run.rows.clear()
    write(run, "orders", 6, 100)
    long_list(run, page, "topics", f"{count:,} topics of 5 partitions", count + 2)
    with run.row("Open the Overview with those topics, until it shows its findings") as figures:
        figures["takes"] = opens(page, "", "The cluster ")
    kinds = [("", "broker up"), ("topics", "in all"), ("topics/orders", "50 messages")]
    kinds += [("groups", "No groups"), (f"topics/{TOPIC}", r"\d messages?,")]
    profiles = [new_profile() for _ in range(PROFILES)]
    with run.row(f"Open {TABS} tabs one by one, ten with live messages, and then wait for {WATCH_S} s"):
        for number in range(TABS):
            (address, text), tab = kinds[number // PROFILES], profiles[number % PROFILES].new_page()
            tab.set_default_timeout(PATIENCE_S * 1000)  # the open tabs compete for the cores
            tab.goto(f"#/{address}")
            shows(tab, re.compile(text))
            if TOPIC in address:
                tab.get_by_role("button", name="Live").click()
        page.wait_for_timeout(WATCH_S * 1000)


SCENARIOS = {
    "first-page": first_page,
    "search": search,
    "large-message": large_message,
    "many-groups": many_groups,
    "many-tabs": many_tabs,
}


def run_once(name, browser, scale):
    [port] = quiet_ports(1)
    shutil.rmtree(growth.FOLDER, ignore_errors=True)
    with contextlib.ExitStack() as opened:
        opened.callback(shutil.rmtree, growth.FOLDER)
        settings = {"odradek.http.listener": f"{HOST}:{port}"}
        cluster = opened.enter_context(Cluster(OdradekFromFile(), growth.FOLDER, 1, settings))
        run = Run(cluster, scale)
        SCENARIOS[name](
            run, lambda: opened.enter_context(browser_context(browser, base_url=f"http://{HOST}:{port}/"))
        )
        log = (run.server.folder / "server.log").read_text()
        say("".join(line for line in log.splitlines(True) if "long_turns" in line))
        return run.rows


def main():
    parser = argparse.ArgumentParser(prog="make bench SUITE=console", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=[], help="run only these")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the sizes")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of a scenario; the median is shown")
    options = parser.parse_args()
    if is_for_page := not options.only and options.scale == 1 and options.rounds >= report.FEWEST_ROUNDS:
        machine.refuse_without_pgo()
    raise_limit()
    machine.touch_memory()
    rows = defaultdict(lambda: defaultdict(list))
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=find_chromium(), args=FLAGS)
        facts = machine.own_facts() | {"Browser": f"Chromium {browser.version}"}
        for name in options.only or SCENARIOS:
            for _ in range(options.rounds):
                for words, figures in run_once(name, browser, options.scale).items():
                    say(f"  {words}: {' '.join(map(report.figure, figures.values()))}\n")
                    for column, value in figures.items():
                        rows[words][column].append(value)
    lines = [
        [words, *(report.figure(statistics.median(samples[column])) for column in growth.COLUMNS)]
        for words, samples in rows.items()
    ]
    table = report.table(["What", *growth.COLUMNS.values()], lines, aligned=False)
    say(f"\n{table}")
    if is_for_page:
        report.write_tables("console", facts, options.rounds, table)
