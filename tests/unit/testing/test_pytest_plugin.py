"""The fixtures, in pytest runs of their own: with and without pytest-asyncio, and how lightly the plugin loads."""

import pytest
from tests.support.processes.pytest_runs import run_pytest

TESTS = """
    import asyncio
    import pytest
    from odradek.client import TopicExistsError

    def test_blocking(odradek_broker):
        host, _, port = odradek_broker.bootstrap_servers.partition(":")
        assert host == "127.0.0.1" and int(port) > 0
        odradek_broker.create_topic("orders")

    def test_each_has_its_own(odradek_broker, odradek_topic):
        odradek_broker.create_topic("orders")
        with pytest.raises(TopicExistsError):
            odradek_broker.create_topic(odradek_topic)

    addresses = set()

    @pytest.mark.parametrize("number", [1, 2])
    def test_the_sessions_is_one_and_topics_do_not_meet(odradek_session_broker, odradek_topic, number):
        addresses.add(odradek_session_broker.bootstrap_servers)
        assert len(addresses) == 1
        assert odradek_topic.startswith("test_the_sessions_is_one_and_topics_do_not_meet-")
        with pytest.raises(TopicExistsError):
            odradek_session_broker.create_topic(odradek_topic)
        assert not odradek_session_broker.faults.is_armed("Fetch")
        odradek_session_broker.faults.fail("Fetch", error="UNKNOWN_SERVER_ERROR")

    def test_a_topic_alone_is_the_sessions(odradek_topic):
        assert odradek_topic

    @pytest.mark.odradek(settings={"num.partitions": 3}, grpc=True, partitions=2)
    def test_marked(odradek_broker, odradek_topic):
        with odradek_broker.admin() as admin:
            assert admin.create_topic("orders").partition_count == 3
            assert admin.get_topic(odradek_topic).partition_count == 2
"""
ASYNC = """
    import asyncio
    import pytest

    @pytest.mark.asyncio
    @pytest.mark.odradek(grpc=True)
    async def test_awaiting(odradek_broker, odradek_topic):
        from odradek.client import Consumer, Producer
        servers = odradek_broker.grpc_servers
        async with Producer(servers) as producer, Consumer(servers, topics=[odradek_topic]) as consumer:
            await producer.publish(odradek_topic, b"one")
            record = await asyncio.wait_for(anext(aiter(consumer)), 20)
        assert record.value == b"one"
"""


def written(folder, source, ini=""):
    lines = source.strip("\n").splitlines()
    (folder / "test_it.py").write_text("\n".join(line.removeprefix("    ") for line in lines))
    (folder / "pytest.ini").write_text(f"[pytest]\n{ini}")
    return folder


FIRST = """
    import sys

    def test_the_plugin_imports_nothing_of_a_broker():
        ours = {name for name in LOADED if name.startswith("odradek.")}
        assert ours == {"odradek.testing", "odradek.testing.pytest_plugin"}
        assert not {"grpc", "google.protobuf", "uvloop", "zstandard", "yaml"} & LOADED

    LOADED = set(sys.modules)
"""
WRONG_MARKS = """
    @pytest.mark.odradek(setings={})
    def test_name(odradek_broker): ...

    @pytest.mark.odradek(3)
    def test_place(odradek_broker): ...

    @pytest.mark.odradek(settings={"num.partition": 3})
    def test_setting(odradek_broker): ...
"""


@pytest.mark.ci
def test_tests_that_block_need_no_other_plugin_and_wrong_marks_are_explained(tmp_path):
    folder = written(tmp_path, FIRST + TESTS + WRONG_MARKS)
    done = run_pytest(folder, "--strict-markers", "-W", "error", "--tb=short", plugins=False)
    assert "7 passed, 3 errors" in done.stdout, done.stdout + done.stderr
    assert "setings; it takes configs, data, definitions, grpc, partitions, settings" in done.stdout
    assert "an argument without a name" in done.stdout
    assert "did you mean num.partitions" in done.stdout


@pytest.mark.ci
def test_ini_options_are_for_every_broker_of_tests_that_await_or_block(tmp_path):
    source = """
    def partitions(broker):
        with broker.admin() as admin:
            return admin.create_topic("orders").partition_count

    def test_own(odradek_broker):
        assert partitions(odradek_broker) == 4

    def test_sessions(odradek_session_broker):
        assert partitions(odradek_session_broker) == 4
    """
    ini = "odradek_grpc = true\nodradek_settings =\n    num.partitions = 4\n    log.retention.ms=1000\n"
    done = run_pytest(written(tmp_path, ASYNC + source, ini))
    assert "3 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.ci
def test_what_is_wrong_with_an_option_is_said(tmp_path):
    source = """
    def test_it(odradek_broker): ...
    """
    done = run_pytest(written(tmp_path, source, "odradek_settings = num.partitions"), plugins=False)
    assert "1 error" in done.stdout and "expected name=value" in done.stdout, done.stdout + done.stderr


SHARED = """
import os
import pytest

def test_unmarked(BROKER):
    BROKER.create_topic("orders", partitions=-1)
    BROKER.faults.fail("Fetch", error="UNKNOWN_SERVER_ERROR")

@pytest.mark.odradek(settings={"num.partitions": COUNT}, grpc=True, data="data-COUNT")
def test_marked(BROKER, odradek_topic):
    assert not BROKER.faults.is_armed("Fetch")
    assert BROKER.records(odradek_topic) == []
    assert "meta.properties" in os.listdir("data-COUNT")
    with BROKER.admin() as admin:
        assert admin.get_topic("orders").partition_count == COUNT

@pytest.mark.odradek(settings={"num.partitions": 8})
def test_with_a_broker_of_its_own(BROKER, odradek_broker):
    pass

@pytest.mark.odradek(settings={"num.partitions": 9})
def test_contradicting(BROKER):
    pass
"""


@pytest.mark.ci
def test_shared_brokers_follow_the_markers_of_their_tests(tmp_path):
    for count, scope in (("2", "module"), ("3", "session"), ("4", "module")):
        source = SHARED.replace("BROKER", f"odradek_{scope}_broker").replace("COUNT", count)
        (tmp_path / f"test_{count}.py").write_text(source)
    said = run_pytest(tmp_path).stdout
    assert "3 failed, 9 passed" in said, said
    assert "asks for num.partitions=9, but it shares its broker with a test that asks for 3" in said
