import random
import re

from odradek.node.groups.shard import member_ids


def test_member_ids_are_a_name_and_a_random_uuid():
    new_id = member_ids(random.Random(1))
    first, second = new_id("client"), new_id("client")
    assert re.fullmatch(r"client-[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", first)
    assert first != second
    assert member_ids(random.Random(1))("client") == first


def test_a_member_id_fits_into_a_string_of_the_protocol():
    assert len(member_ids(random.Random(1))("\N{RAT}" * 8191).encode()) <= 32767
