import inspect
import subprocess
import sys

import pytest

import odradek.client
from odradek.client import sync

START = """
import multiprocessing, sys
from odradek.client.sync import Admin, Consumer, Producer, background

producer = Producer(sys.argv[1], linger_ms=60_000, compression="gzip")

def send():
    producer.send("t", bytes(100_000))

def in_child(work):
    child = multiprocessing.get_context("fork").Process(target=work)
    child.start()
    child.join()
"""


def run(broker, program):
    """What the program wrote to stderr."""
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", START + program, broker.grpc_servers]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr


@pytest.mark.parametrize("name", sync.__all__)
def test_the_clients_have_the_methods_and_arguments_of_their_namesakes(name):
    for method, original in vars(getattr(odradek.client, name)).items():
        if method == "__init__" or not method.startswith("_"):
            ours = getattr(getattr(sync, name), method)
            if callable(original):
                assert list(inspect.signature(ours).parameters) == list(
                    inspect.signature(original).parameters
                )


@pytest.mark.ci
@pytest.mark.parametrize(
    "program",
    [
        "send()",
        pytest.param("send(); del producer", marks=pytest.mark.ci),
        pytest.param("in_child(send)", marks=pytest.mark.ci),
        pytest.param(
            "try:\n with Admin(sys.argv[1]) as a: a.create_topic('t')\nexcept Exception: in_child(send)",
            marks=pytest.mark.ci,
        ),
        pytest.param("producer.start(); in_child(send)", marks=pytest.mark.ci),
        pytest.param(
            "with Admin(sys.argv[1]) as admin: admin.list_topics()\nin_child(send)", marks=pytest.mark.ci
        ),
    ],
)
def test_records_arrive_without_close_and_after_a_fork(broker, program):
    assert "Traceback" not in run(broker, program)
    assert len(broker.records("t")) == 1


@pytest.mark.ci
def test_an_exit_handler_may_send_although_it_is_older_than_the_first_client(broker):
    program = """if True:
        import atexit, sys
        from odradek.client import sync
        atexit.register(lambda: producer.send("t", b"last"))
        producer = sync.Producer(sys.argv[1])
        producer.send("t", b"first")
    """
    subprocess.run([sys.executable, "-c", program, broker.grpc_servers], timeout=60, check=True)
    assert len(broker.records("t")) == 2


@pytest.mark.ci
def test_a_child_of_a_connected_process_is_told_what_to_do_and_the_parent_continues(broker):
    assert "close all clients before the fork" in run(
        broker, "send(); producer.flush(); send(); in_child(send)"
    )
    assert len(broker.records("t")) == 2


@pytest.mark.ci
def test_the_exit_does_not_wait_for_ever_and_tells_what_is_lost(broker):
    broker.faults.fail("LogService/Produce", error="NOT_ENOUGH_REPLICAS")
    assert "records were not delivered" in run(broker, "background.EXIT_TIMEOUT_S = 0.2; send()")


@pytest.mark.ci
def test_a_closed_consumer_with_a_cancelled_call_does_not_prevent_a_fork(broker):
    broker.faults.delay("LogService/Metadata", seconds=30, times=1)
    run(broker, "with Consumer(sys.argv[1], topics=['t']) as kept: kept.poll()\nin_child(send)")
    assert len(broker.records("t")) == 1
