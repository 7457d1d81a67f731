import pytest
from tests.support.in_process.image_world import ImageWorld
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.common.slices import finish
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization import acls, authorizer
from odradek.testing import Broker


class Judge:
    def __init__(self, *made, **settings):
        self.world = ImageWorld(())
        self.add(*made)
        settings = {name.replace("_", "."): value for name, value in settings.items()}
        self.authorizer = authorizer.Authorizer(config_of(settings), lambda: self.world.image)
        self.authorizer.is_current = True

    def add(self, *made):
        made = [acl(one) if isinstance(one, str) else one for one in made]
        self.world.run(lambda image: acls.create(image, made))

    def on(self, topic, principal="User:alice", host="10.0.0.7"):
        permitted = self.authorizer.operations(principal, host, Resource.TOPIC, topic)
        return " ".join(one.name for one in Operation if permitted >> one & 1)


def config_of(settings):
    return Broker(settings=AUTHORIZER | settings, grpc=False)._config()


ALL = " ".join(one.name for one in Operation)


@pytest.mark.parametrize(
    ("made", "permitted"),
    [
        (["READ TOPIC abc"], "READ DESCRIBE"),
        (["WRITE TOPIC *"], "WRITE DESCRIBE"),
        (["DELETE TOPIC a*", "ALTER TOPIC abc*"], "DELETE ALTER DESCRIBE"),
        (["ALTER_CONFIGS TOPIC abc", "CREATE TOPIC abc"], "CREATE DESCRIBE_CONFIGS ALTER_CONFIGS"),
        (["ALL TOPIC abc"], ALL),
        (["READ TOPIC ab", "READ TOPIC abcd*", "READ TOPIC **", "READ TOPIC ABC", "READ GROUP abc"], ""),
        (["READ TOPIC abc", "!READ TOPIC a*"], "DESCRIBE"),
        (["READ TOPIC abc", "!DESCRIBE TOPIC *"], "READ"),
        (["ALL TOPIC abc", "!ALL TOPIC *"], ""),
        ([acl("READ TOPIC abc", "User:*")], "READ DESCRIBE"),
        (["ALL TOPIC abc", acl("!ALL TOPIC abc", "User:*")], ""),
        (
            [acl("READ TOPIC abc", other) for other in ("User:Alice", "User:al*", "Group:alice", "Group:*")],
            "",
        ),
    ],
)
def test_patterns_principals_and_operations(made, permitted):
    assert Judge(*made).on("abc") == permitted


@pytest.mark.parametrize(
    ("pattern", "inside", "outside"),
    [
        ("10.0.0.7", "10.0.0.7", "10.0.0.70"),
        ("10.0.0.9/24", "10.0.0.7", "10.0.1.7"),
        ("10.0.0.0/8", "::ffff:10.0.0.7", "::1"),
        ("0:0:0:0:0:0:0:1", "::1", "127.0.0.1"),
        ("fe80::/10", "fe80::1%eth0", "2001:db8::1"),
        ("localhost", "localhost", "127.0.0.1"),
    ],
)
def test_hosts(pattern, inside, outside):
    judge = Judge(acl("CREATE TOPIC t", host=pattern))
    assert (judge.on("t", host=inside), judge.on("t", host=outside)) == ("CREATE", "")


def test_a_no_break_space_is_a_part_of_the_name_of_a_super_user():
    judge = Judge(super_users="User:a\xa0; User:b\u3000 ")
    assert [judge.on("t", f"User:{name}") for name in ("a", "b", "a\xa0", "b\u3000")] == ["", "", ALL, ALL]


def test_super_users_pass_denials_and_need_no_metadata():
    judge = Judge(acl("!ALL TOPIC *", "User:CN=a,O=b"), "ALL TOPIC *", super_users="User:x; User:CN=a,O=b ;")
    judge.authorizer.is_current = False
    assert (judge.on("t", "User:CN=a,O=b"), judge.on("t")) == (ALL, "")


def test_the_default_ends_with_any_acl_that_applies_to_the_resource():
    judge = Judge(acl("!READ TOPIC a*", "User:bob"), allow_everyone_if_no_acl_found="true")
    assert (judge.on("abc"), judge.on("b")) == ("", ALL)
    judge.add(acl("READ TOPIC *", "User:bob"))
    assert judge.on("b") == ""


def test_the_cache_is_bounded(monkeypatch):
    monkeypatch.setattr(authorizer, "CACHED_MAX", 10)
    judge = Judge("CREATE TOPIC t*")
    assert {judge.on(f"t{number}") for number in range(50)} == {"CREATE"}
    assert 0 < len(judge.authorizer._cache) <= 10


@pytest.mark.parametrize(
    ("made", "expected"),
    [
        (["READ TOPIC t", "WRITE GROUP t", acl("WRITE TOPIC t", "User:bob")], False),
        (["ALL TOPIC t"], True),
        (["WRITE TOPIC *", "!WRITE TOPIC t"], True),
        (["WRITE TOPIC t*", "!WRITE TOPIC t"], True),
        (["WRITE TOPIC t", "!WRITE TOPIC t"], False),
        (["WRITE TOPIC ta*", "WRITE TOPIC tb", "!ALL TOPIC t*"], False),
        (["WRITE TOPIC t", "!WRITE TOPIC *"], False),
    ],
)
def test_write_on_any_topic(made, expected):
    judge = Judge(*made)
    assert [finish(judge.authorizer.may_write_any_topic("User:alice", "::1")) for _ in range(2)] == [
        expected
    ] * 2


@pytest.mark.parametrize(
    ("made", "expected"),
    [
        ([], False),
        (["ALL TOPIC amqp-shop.*", "ALL TOPIC amqp", "ALL TOPIC amqpx*", "ALL GROUP amqp.*"], False),
        ([acl("ALL TOPIC amqp.*", "User:bob"), acl("ALL TOPIC amqp.*", host="10.0.0.1")], False),
        (["ALL TOPIC *", "!ALL TOPIC amqp.*"], False),
        (["READ TOPIC amqp.jobs", "!ALL TOPIC amqp*"], False),
        (["ALL TOPIC *", "!ALL TOPIC amqp.secret*"], True),
        (["DESCRIBE TOPIC am*"], True),
        (["CREATE TOPIC amqp.amq.*"], True),
        ([acl("WRITE TOPIC amqp.jobs", "User:*")], True),
    ],
)
def test_any_use_of_the_topics_with_a_prefix(made, expected):
    authorizer = Judge(*made).authorizer
    finish(authorizer.may_use_any_topic("User:alice", "::1", "amqp-shop."))  # another prefix is cached
    assert finish(authorizer.may_use_any_topic("User:alice", "::1", "amqp.")) == expected


@pytest.mark.parametrize(
    "made",
    [
        ["WRITE TOPIC ab", "READ TOPIC b", "ALL GROUP *", acl("ALL TOPIC *", "User:bob")],
        ["ALL TOPIC a*", "!WRITE TOPIC ab", "!READ TOPIC a", acl("!ALL TOPIC abcd*", "User:*")],
        ["WRITE TOPIC *", "!ALL TOPIC ab*", "WRITE TOPIC abc"],
        ["WRITE TOPIC **", acl("WRITE TOPIC ab")._replace(name="a*"), acl("WRITE TOPIC b", host="10.0.0.1")],
    ],
)
def test_a_copy_of_the_write_grants_agrees_with_the_acls(made):
    judge = Judge(*made)
    grants = finish(judge.authorizer.write_grants("User:alice", "10.0.0.7"))
    for topic in "a", "ab", "abc", "abcde", "b":
        assert grants.covers(topic) == ("WRITE" in judge.on(topic).split()), topic


def test_a_copy_of_too_many_grants_allows_less():
    many = [f"WRITE TOPIC t{number}" for number in range(authorizer.GRANTS_MAX + 1)]
    judge = Judge(*many, "WRITE TOPIC long-prefix*")
    grants = finish(judge.authorizer.write_grants("User:alice", "::1"))
    assert len(grants.allowed) == authorizer.GRANTS_MAX
    assert grants.covers("long-prefix.x")
    judge.add(*(f"!{one}" for one in many))
    assert finish(judge.authorizer.write_grants("User:alice", "::1")) == ([], [])


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("authorizer.class.name", "com.example.Ranger"),
        ("super.users", "User:a;admin"),
        ("allow.everyone.if.no.acl.found", "yes"),
        ("odradek.audit.log", "/dev/null/audit.log"),
    ],
)
async def test_a_wrong_setting_stops_the_start(name, value):
    with pytest.raises(ValueError, match=name):
        async with Broker(settings=AUTHORIZER | {name: value}, grpc=False):
            pass
