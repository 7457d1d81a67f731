"""Only a client that may read a queue sees its messages, and no call that reads changes a queue."""

from base64 import b64encode

from tests.sim.amqp.staged import listening
from tests.sim.guards.clients import Clients, Refused
from tests.sim.guards.reading import MESSAGES, NAME, NOTHING, READING_TABLE
from tests.sim.guards.secured import SECURED, USUAL_ACLS, grant
from tests.sim.guards.targets import DELAY_S, AmqpQueue, ExclusiveQueue, NativeQueue, SqsQueue
from tests.sim.settings.stage import Stage

KINDS = (AmqpQueue, NativeQueue, SqsQueue)
BODY = "s3cret"


def outcome_of(row, target):
    clients = target.clients
    clients.received.clear()
    error = None
    try:
        row.call(target)
    except Refused as refusal:
        error = refusal.reason
    if BODY.encode() in clients.received or b64encode(BODY.encode()) in clients.received:
        return MESSAGES
    if error:
        return error
    return NAME if target.name.encode() in clients.received else NOTHING


def expected_of(outcome, target):
    return outcome[type(target)] if isinstance(outcome, dict) else outcome


def test_a_call_shows_messages_only_to_a_reader_and_changes_nothing():
    with listening(Stage(SECURED)) as stage:
        clients = Clients(stage)
        grant(clients, "*", *USUAL_ACLS)
        readable = [kind(clients) for kind in KINDS]
        unreadable = [kind(clients) for kind in (*KINDS, ExclusiveQueue)]
        for target in *readable, *unreadable:
            target.add_later(BODY)
        for target in unreadable[:-1]:
            grant(clients, "ANONYMOUS", f"!READ TOPIC {target.topic}", f"!READ GROUP {target.group}")
        stage.wait(DELAY_S)
        before = [target.metadata() for target in (*readable, *unreadable)]

        wrong = []
        for row in READING_TABLE:
            clients.used.clear()
            for targets, outcome in (readable, row.reader), (unreadable, row.other):
                for target in targets:
                    found = outcome_of(row, target)
                    if found != expected_of(outcome, target):
                        wrong.append(f"{row.apis} {row.what}: {found} for {type(target).__name__}")
            assert clients.used >= set(row.apis.split(", "))
        assert not wrong, "\n".join(wrong)

        assert [target.metadata() for target in (*readable, *unreadable)] == before
        for target in *readable, unreadable[-1]:
            assert target.served() == f"delayed {BODY} waiting"
