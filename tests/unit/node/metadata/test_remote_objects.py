"""A packed list of objects behaves like a plain one."""

from random import Random

from odradek.node.metadata.remote_objects import NO_OBJECTS, RemoteObject


def test_it_agrees_with_a_plain_list_across_pages_and_gaps():
    random = Random(0)
    packed = NO_OBJECTS
    plain = []
    end = 0
    for _ in range(12):
        for _ in range(random.randrange(700)):
            base = end + random.choice([0, 0, 0, 5])
            end = base + random.randrange(1, 9)
            plain.append(
                RemoteObject(random.randbytes(8), base, end, random.randrange(1 << 26), 33, 1, 2, 3, 4)
            )
            packed = packed.appended(plain[-1])
        for offset in random.choices(range(end + 2), k=10):
            assert list(packed.following(offset)) == [one for one in plain if one.end_offset > offset]

        offset = random.choice([0, end, *random.choices(range(end), k=4)])
        gone, packed = packed.split(offset)
        assert list(gone) == [one for one in plain if one.end_offset <= offset]
        plain = plain[len(gone) :]
        assert (list(packed), len(packed), bool(packed)) == (plain, len(plain), bool(plain))
        assert (gone.size, packed.size) == (sum(one.size for one in gone), sum(one.size for one in plain))
