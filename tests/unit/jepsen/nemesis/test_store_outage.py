"""While the store is away, a node can neither read it nor write elsewhere in its place."""

import pytest

from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import StoreUnavailableError
from odradek.jepsen.db.store import Store
from odradek.jepsen.nemesis.store_outage import StoreAway


def test_the_store_fails_until_the_fault_ends_and_keeps_its_objects(tmp_path):
    store = Store(tmp_path)
    store.create()
    of_node = open_store(str(store.link))
    of_node.write("topic/0/first", b"kept")
    fault = StoreAway(store)

    fault.start()
    with pytest.raises(StoreUnavailableError):
        of_node.read("topic/0/first")
    with pytest.raises(StoreUnavailableError):
        of_node.write("topic/0/second", b"lost")
    fault.stop()

    assert of_node.sizes("topic") == {"topic/0/first": 4}
    assert (store.objects / "topic/0/first").read_bytes() == b"kept"
