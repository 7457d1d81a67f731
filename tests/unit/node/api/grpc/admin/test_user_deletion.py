"""DeleteUser leaves nothing for a later user of the same name, and opens no access."""

import pytest
from tests.support.security.kafka_permissions import grant
from tests.support.security.secured import basic

WITHOUT_TOKENS = {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512"}


async def add_user(root, name, *acls):
    await root.ok("SetUser", {"name": name, "password": "secret"})
    await root.ok("UpdateQuotas", {"entity": {"user": name}, "values": {"producer_byte_rate": 10**6}})
    await grant(root.node, name, *acls)


async def left_of(root, name):
    """Return whether each of the user's ACLs denies, and whether it has a quota."""
    acls = (await root.ok("ListAcls", {"principal": f"User:{name}"})).get("acls", [])
    return [one.get("deny", False) for one in acls], (("user", name),) in root.node.image.quotas


async def test_all_goes_but_the_restrictions_of_a_name_that_stays_in_use(start, with_logins):
    root = (await start(with_logins | WITHOUT_TOKENS)).with_headers(authorization=basic("root"))
    left = {"bob": ([], False), "alice": ([True], True), "CN=app": ([True], True), "*": ([False, True], True)}
    for name in left:
        await add_user(root, name, "READ TOPIC a", "!READ TOPIC b")
    for name, expected in left.items():
        await root.ok("DeleteUser", {"name": name})
        assert await left_of(root, name) == expected, name

    await add_user(root, "operator", "ALTER CLUSTER")
    await root.ok("DeleteUser", {"name": "operator"}, authorization=basic("operator", "secret"))
    assert await left_of(root, "operator") == ([], False)

    await grant(root.node, "CN=other", "READ TOPIC a")
    answer = await root.post("DeleteUser", {"name": "CN=other"})
    assert answer.status == 404 and "odradek acl delete" in answer.message
    assert await left_of(root, "CN=other") == ([False], False)
    assert not root.node.image.scram


@pytest.mark.ci
async def test_the_last_acl_of_a_topic_keeps_it_closed(start, with_logins):
    settings = with_logins | WITHOUT_TOKENS | {"allow.everyone.if.no.acl.found": "true"}
    root = (await start(settings)).with_headers(authorization=basic("root"))
    await add_user(root, "bob", "READ TOPIC salaries")
    assert "only bob has ACLs on 'salaries'" in (await root.post("DeleteUser", {"name": "bob"})).message
    assert await left_of(root, "bob") == ([False], True)
    await grant(root.node, "carol", "READ TOPIC salaries")
    await root.ok("DeleteUser", {"name": "bob"})
    assert await left_of(root, "bob") == ([], False)
