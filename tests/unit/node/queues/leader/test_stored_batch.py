"""A batch that is cut or decompressed gets a new CRC, which must not hide damage."""

from tests.support.in_process.storage_kit import batch

from odradek.node.queues.leader.reader import StoredBatch


def test_a_damaged_batch_is_sent_as_it_is():
    plain, packed = batch(3), batch(3, codec=1)
    for data in (plain, packed):
        data[30] ^= 1
    assert StoredBatch(0, 3, plain, is_void=False, can_be_cut=True).records_between(1, 2) is None
    assert StoredBatch(0, 3, packed, is_void=False).unpacked().data is packed
