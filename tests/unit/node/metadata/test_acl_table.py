from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld, decode_records, encode_records
from tests.support.security.kafka_permissions import acl

from odradek.common.slices import finish
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.tables import AclAction, AclsRecord
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import ANY, AclBindingFilter

EVERY = AclBindingFilter(ANY, ANY, None, None, None, ANY, ANY)


def restored(state):
    other = MetadataState(lambda delta, image: None)
    finish(other.restore(b"".join(state.snapshot())))
    return other


@pytest.mark.parametrize("seed", range(3))
def test_the_table_is_a_set_of_acls_also_in_snapshots(seed):
    random, world, model = Random(seed), ImageWorld(()), set()
    some = [
        acl(f"{what} TOPIC {name}", f"User:{user}", host)
        for what in ("READ", "!READ")
        for name in ("t", "t*")
        for user in "ab"
        for host in ("*", "::1")
    ]
    for _ in range(100):
        earlier, as_it_was, chosen = world.image, set(model), random.choices(some, k=3)
        if random.random() < 0.5:
            world.run(lambda image, chosen=chosen: acls.create(image, chosen))
            model |= set(chosen)
        else:
            filters = [
                AclBindingFilter(*chosen[0]),
                AclBindingFilter(*chosen[1])._replace(host=None, permission_type=ANY),
            ]
            world.run(lambda image, filters=filters: acls.delete(image, filters))
            model -= {chosen[0], *(one for one in some if one[:4] == chosen[1][:4])}
        assert sorted(finish(acls.find(world.image, EVERY))) == sorted(model)
        assert set(world.image.acls) == {one.pattern for one in model}, "no empty row hides the default"
        assert set(finish(acls.find(earlier, EVERY))) == as_it_was
        assert restored(world.state).image.acls == world.image.acls
        written = decode_records(b"".join(world.state.snapshot()))
        assert {one.action for one in written if isinstance(one, AclsRecord)} <= {AclAction.REPLACE}
    in_one_entry = ImageWorld(())
    in_one_entry.commit([record for entry in world.entries[1:] for record in entry])
    assert in_one_entry.image.acls == world.image.acls


def test_a_change_beside_many_acls_has_few_bytes_and_steps():
    world, one = ImageWorld(()), acl("READ TOPIC t", "User:new")
    world.run(lambda image: acls.create(image, [acl("READ TOPIC t", f"User:{n}") for n in range(2000)]))

    def change(operation, argument):
        frame = encode_records((yield from operation(world.image, [argument])).records)
        yield from world.state.apply(world.image.applied_index + 1, frame)
        assert 20 < len(frame) < 50

    assert len(list(change(acls.create, one))) < 20
    assert len(list(change(acls.delete, AclBindingFilter(*one)))) < 20
    assert len(finish(acls.find(world.image, EVERY))) == 2000
