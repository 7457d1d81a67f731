"""The supervisor's side of a shared port. The test plays the processes and the clients, and gives the time."""

import errno
import select
import socket
from contextlib import ExitStack

import pytest

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import AWS_LISTENER
from odradek.node.config.node_config import ProcessOfHost
from odradek.node.net.handoff import OFFERS_MAX, HandoffMessage, received_handoffs, send_handoff
from odradek.node.net.handoff import HandoffKind as Kind
from odradek.node.server import shared_port
from odradek.node.server.shared_port import ANSWER_S, RETRY_S, SharedPort
from odradek.storage.disk import descriptors

HOST = "127.0.0.1"


class Host:
    """A port with the processes 1, 2 and 3. A process that takes a connection sends its id to the client."""

    def __init__(self, stack, *, is_required=True, spares_first=False):
        self.stack = stack
        self.port = SharedPort("AMQP", [1, 2, 3], 128, is_required=is_required, spares_first=spares_first)
        self.ends = {}
        for node_id, taker in self.port._takers.items():
            stack.enter_context(taker.ours)
            self.ends[node_id] = stack.enter_context(taker.theirs)
        stack.callback(self.port.close)
        self.now_s = 0.0
        self.running = set()
        self.fenced = set()
        self.draining = set()
        self.known_ports = {}

    def start(self, *node_ids):
        for node_id in node_ids:
            self.running.add(node_id)
            self.say(node_id, Kind.OPENED)
        self.settle()

    def say(self, node_id, kind, number=0):
        assert send_handoff(self.ends[node_id], HandoffMessage(kind, number))

    def connect(self, count=1):
        clients = [socket.create_connection((HOST, self.port.port), 30) for _ in range(count)]
        for client in clients:
            self.stack.enter_context(client)
        self.settle()
        return clients

    def wait(self, seconds):
        self.now_s += seconds
        self.settle()

    def settle(self):
        """Run the supervisor and the running processes until none has work. A busy loop fails the test."""
        for _ in range(200):
            self.port.advance(self.now_s)
            readers = self.port.readers
            readers |= {self.ends[one]: lambda one=one: self._answer(one) for one in self.running}
            readable = select.select(readers, [], [], 0.005)[0]
            if not readable:
                assert self.port.due_s is None or self.port.due_s > self.now_s
                return
            for one in readable:
                readers[one]()
        pytest.fail("the supervisor does not come to rest")

    def _answer(self, node_id):
        for kind, number, connection in received_handoffs(self.ends[node_id]):
            if kind is Kind.PROBE:
                self.known_ports[node_id] = number
                self.say(node_id, Kind.READY)
                continue
            if kind is Kind.DRAIN:
                self.say(node_id, Kind.CLOSED)
                self.draining.add(node_id)
                continue
            with connection:
                if kind is Kind.OFFER and node_id in self.fenced:
                    self.say(node_id, Kind.DECLINED, number)
                else:
                    self.say(node_id, Kind.TAKEN, number)
                    connection.send(b"%d" % node_id)


def takers(clients):
    """Say what each client has got: the id of a process, "x" for a closed connection, or "-" for nothing yet."""
    return "".join(
        (one.recv(1).decode() or "x") if select.select([one], [], [], 0)[0] else "-" for one in clients
    )


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def host(stack, monkeypatch):
    host = Host(stack)
    monkeypatch.setattr(shared_port, "monotonic", lambda: host.now_s)
    assert host.port.open(HOST, 0)
    host.start(1, 2, 3)
    return host


def test_the_processes_take_turns_and_the_supervisor_keeps_no_connection(host):
    clients = host.connect(6)
    assert takers(clients) == "123123"
    assert takers(clients) == "xxxxxx"


def test_a_spared_first_process_gets_only_what_no_other_takes(stack):
    host = Host(stack, spares_first=True)
    assert host.port.open(HOST, 0)
    host.start(1)
    assert takers(host.connect()) == "1"
    host.start(2, 3)
    assert takers(host.connect(4)) == "2323"
    host.fenced = {2, 3}
    assert takers(host.connect(2)) == "11"


@pytest.mark.parametrize(("processes", "spared"), [(5, []), (6, [AWS_LISTENER])])
def test_only_the_port_of_sqs_spares_the_controller_of_a_large_host(stack, processes, spared):
    settings = {"odradek.amqp.listener": f"{HOST}:0", "odradek.aws.listener": f"{HOST}:0"}
    process = ProcessOfHost(tuple(range(1, processes + 1)), {}, {})
    ports = shared_port.open_shared_ports(NodeConfig(settings, process=process))
    for port in ports:
        for taker in port._takers.values():
            stack.enter_context(taker.ours)
            stack.enter_context(taker.theirs)
        stack.callback(port.close)
    assert len(ports) == 2
    assert [port.name for port in ports if port._spares_first] == spared


def test_a_connection_arrives_with_keepalive_and_without_delay(host):
    host.running.clear()
    host.connect()
    (offer,) = received_handoffs(host.ends[1])
    with offer.connection as connection:
        assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_a_fenced_process_gets_a_connection_only_if_all_are_fenced(host):
    host.fenced = {2}
    assert sorted(takers(host.connect(6))) == list("111333")
    host.fenced = {1, 2, 3}
    assert set(takers(host.connect(6))) <= set("123")


def test_a_frozen_process_loses_its_offers_and_gets_none_until_it_answers(host):
    host.running.remove(2)
    clients = host.connect(3)
    assert takers(clients) == "1-3"
    host.wait(ANSWER_S)
    assert takers(clients) == "x1x"
    assert takers(host.connect(4)) == "3131"
    host.running.add(2)
    host.settle()
    assert sorted(takers(host.connect(3))) == list("123")


def test_clients_wait_in_the_backlog_while_all_processes_are_frozen(host):
    host.running.clear()
    clients = host.connect(5 * OFFERS_MAX)
    host.wait(ANSWER_S)
    assert set(takers(clients)) == {"-"}
    assert len(host.port._waiting) <= 4 * OFFERS_MAX
    host.running.add(3)
    host.settle()
    assert set(takers(clients)) == {"3"}


@pytest.mark.parametrize("has_read", [False, True])
def test_what_a_dead_process_has_not_answered_goes_to_another(host, has_read):
    host.running.remove(1)
    clients = host.connect()
    if has_read:
        next(received_handoffs(host.ends[1])).connection.close()
    host.port.on_exit(1)
    host.settle()
    assert takers(clients + host.connect(3)) == "2323"
    host.start(1)
    assert takers(host.connect()) == "1"


def test_what_a_dead_process_has_taken_goes_to_no_other(host):
    host.running.remove(1)
    clients = host.connect()
    host._answer(1)
    host.port.on_exit(1)
    host.settle()
    assert takers(clients * 2) == "1x"


def test_an_offer_that_was_lost_on_the_way_is_made_again(host):
    host.running.remove(1)
    clients = host.connect()
    next(received_handoffs(host.ends[1])).connection.close()
    host.running.add(1)
    host.wait(ANSWER_S)
    assert takers(clients) == "2"


@pytest.mark.parametrize("answer", [Kind.TAKEN, Kind.DECLINED, None])
def test_an_offer_that_turns_up_after_it_was_given_up_does_not_end_the_supervisor(host, answer):
    host.running.remove(1)
    clients = host.connect()
    (offer,) = received_handoffs(host.ends[1])
    host.wait(ANSWER_S)
    host.running.add(1)
    host.settle()
    with offer.connection:
        if answer is None:
            assert send_handoff(host.port._takers[1].ours, offer)
            host.port.on_exit(1)
        else:
            host.say(1, answer, offer.number)
    host.settle()
    assert takers(clients) == "2"
    assert takers(host.connect()) == "3"


def test_a_stopping_process_gets_no_connections_and_without_any_they_are_closed(host):
    for node_id, expected in (1, "2323"), (2, "3333"), (3, "xxxx"):
        host.running.remove(node_id)
        host.say(node_id, Kind.CLOSED)
        assert takers(host.connect(4)) == expected


def test_a_port_is_drained_when_each_process_with_clients_has_said_so_or_has_ended(host):
    host.connect(2)
    host.port.drain()
    host.settle()
    assert host.draining == {1, 2, 3}
    with pytest.raises(ConnectionRefusedError):
        host.connect()
    host.say(1, Kind.DRAINED)
    host.settle()
    assert not host.port.is_drained
    host.port.on_exit(2)
    assert host.port.is_drained


def test_a_drain_survives_processes_that_start_or_stop_by_themselves(host):
    host.running.clear()
    clients = host.connect(3)
    host.port.on_exit(1)
    host.port.drain()
    host.say(2, Kind.CLOSED)  # with an offer and the request to drain unread
    host.running.add(3)
    host.start(1)
    assert takers(clients) == "xx3"


def test_a_connection_is_closed_if_even_its_last_offer_is_declined(host):
    host.running.clear()
    clients = host.connect()
    for node_id, kind in (1, Kind.OFFER), (2, Kind.OFFER), (3, Kind.OFFER), (1, Kind.LAST_OFFER):
        (offer,) = received_handoffs(host.ends[node_id])
        offer.connection.close()
        assert offer.kind is kind
        host.say(node_id, Kind.DECLINED, offer.number)
        host.settle()
    assert takers(clients) == "x"


@pytest.mark.parametrize("call", ["accept", "sendmsg"])
def test_without_descriptors_the_supervisor_pauses_and_loses_no_connection(host, monkeypatch, caplog, call):
    def fail(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patched:
        patched.setattr(socket.socket, call, fail)
        clients = host.connect(3)
        host.wait(RETRY_S)
    assert takers(clients) == "---"
    assert caplog.text.count("the AMQP listener cannot") == 1
    host.wait(RETRY_S)
    assert sorted(takers(clients)) == list("123")


def test_waiting_clients_leave_the_supervisor_descriptors_for_a_restart(host, monkeypatch, caplog):
    with monkeypatch.context() as patched:
        patched.setattr(descriptors, "lowest_free", descriptors.limit)
        clients = host.connect(3)
        host.wait(RETRY_S)
    assert takers(clients) == "---"
    assert "cannot accept a connection: too many open files" in caplog.text
    host.wait(RETRY_S)
    assert sorted(takers(clients)) == list("123")


def test_a_limit_of_open_files_that_is_too_low_for_the_processes_is_refused(monkeypatch):
    ids = tuple(range(1, 257))
    settings = {"odradek.amqp.listener": f"{HOST}:0", "odradek.aws.listener": f"{HOST}:0"}
    monkeypatch.setattr(descriptors, "limit", lambda: 960)
    with pytest.raises(ConfigError, match=r"256 processes .* ulimit -Hn"):
        shared_port.open_shared_ports(NodeConfig(settings, process=ProcessOfHost(ids, {}, {})))


def test_the_port_listens_from_the_first_process_until_the_stop(stack):
    host = Host(stack)
    host.port.open(HOST, 0)
    host.start(2, 3)
    with pytest.raises(ConnectionRefusedError):
        host.connect()
    host.start(1)
    host.running.clear()
    clients = host.connect()
    host.port.close()
    assert takers(clients) == "x"
    with pytest.raises(ConnectionRefusedError):
        host.connect()


@pytest.mark.parametrize("is_taken_later", [False, True])
@pytest.mark.parametrize("is_required", [False, True])
def test_a_port_in_use_is_an_error_or_is_replaced_by_a_free_one(stack, is_required, is_taken_later):
    other = stack.enter_context(socket.socket())
    other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    other.bind((HOST, 0))
    taken = other.getsockname()[1]
    host = Host(stack, is_required=is_required)

    def start():
        if not is_taken_later:
            other.listen()
        assert host.port.open(HOST, taken)
        host.start(2, 3)
        other.listen()
        host.start(1)

    if is_required:
        with pytest.raises(ConfigError, match=f"{HOST}:{taken}: Address already in use.*amqp.listener"):
            start()
    else:
        start()
        assert host.port.port != taken
        assert host.known_ports == dict.fromkeys([1, 2, 3], host.port.port)
        assert takers(host.connect(3)) == "123"
