"""How `odradek worker` and the synchronous client begin and end."""

import _thread
import socket
import threading

import pytest
from tests.portable.commands import interrupt

pytestmark = pytest.mark.long  # CI runs them through `test_imitated`

#: Each handler calls the test, and does what it is told.
TASKS = """
import os, socket
from odradek.client.patterns import WorkQueue

def handle(message):
    with socket.create_connection(("127.0.0.1", int(message.value))) as test:
        if test.recv(1) == b"!":
            os._exit(3)

worker = WorkQueue(queue=os.environ["QUEUE"], handler=handle)
"""


@pytest.fixture
def calls(odradek, broker):
    """The socket that the handler of one published message connects to."""
    queue = odradek.environment["QUEUE"] = broker.create_queue(odradek.folder.name, backoff_ms=0)
    (odradek.folder / "tasks.py").write_text(TASKS)
    with socket.create_server(("127.0.0.1", 0)) as listener, broker.producer() as producer:
        producer.publish(queue, b"%d" % listener.getsockname()[1])
        listener.settimeout(60)
        yield listener


def stop(worker):
    interrupt(worker)
    assert any(b"stopping" in line for line in worker.stderr)


@pytest.mark.parametrize("options", [(), ("--processes", "1")])
def test_a_signal_lets_the_handler_finish(odradek, calls, options):
    worker = odradek.start("worker", "tasks:worker", *options)
    with calls.accept()[0]:
        stop(worker)
        assert worker.poll() is None
    assert worker.wait() == 0


def test_a_second_signal_ends_the_worker(odradek, calls):
    worker = odradek.start("worker", "tasks:worker")
    with calls.accept()[0]:
        stop(worker)
        interrupt(worker)
        assert worker.wait() > 128
    assert b"Traceback" not in worker.stderr.read()


def test_a_process_is_replaced_and_ends_with_its_worker(odradek, calls):
    worker = odradek.start("worker", "tasks:worker", "--processes", "1")
    with calls.accept()[0] as first:
        first.sendall(b"!")
        assert any(b"exit code 3" in line for line in worker.stderr)
    with calls.accept()[0] as second:
        worker.kill()
        try:
            assert second.recv(1) == b""
        except ConnectionResetError:  # as Windows ends the connections of a killed process
            return


def test_ctrl_c_reaches_a_program_that_waits_for_records(broker, monkeypatch):
    """`interrupt_main` only sets a flag, as Ctrl-C does on Windows: it ends no wait for a lock."""
    monkeypatch.setattr("odradek.client.sync.background.LONGEST_WAIT_S", 0.01)
    with broker.consumer(broker.create_topic("silent")) as consumer, pytest.raises(KeyboardInterrupt):
        threading.Timer(0.1, _thread.interrupt_main).start()
        next(iter(consumer))
