"""A controller is cut off if most brokers fail to poll it."""

from odradek.node.quorum.broker_contact import BrokerContact


def verdicts(contact, checks, polling):
    found = []
    for _ in range(checks):
        contact.check([1, 2, 3])
        found.append(contact.is_cut_off(4))
        for broker_id in polling:
            contact.on_poll(broker_id, ())
    return found


def test_a_controller_that_misses_most_brokers_gives_up_its_shards_once_in_a_while():
    contact = BrokerContact(4)
    assert not any(verdicts(contact, 20, polling=[1, 2]))
    found = verdicts(contact, 15, polling=[1])
    assert [at for at, is_cut_off in enumerate(found) if is_cut_off] == [2, 12]


def test_another_controller_is_cut_off_while_most_brokers_say_so():
    contact = BrokerContact(4)
    contact.check([1, 2, 3])
    contact.on_poll(1, [5])
    assert not contact.is_cut_off(5)
    contact.on_poll(2, [5])
    assert contact.is_cut_off(5) and not contact.is_cut_off(6)
