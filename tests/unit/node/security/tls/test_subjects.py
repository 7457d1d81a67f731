"""The expected values are those of Java's X500Principal and of Kafka 4.4.0's SslPrincipalMapper."""

import pytest
from cryptography.x509 import Name, NameAttribute, NameOID, RelativeDistinguishedName
from tests.support.security.pki import Authority

from odradek.node.security.tls.subjects import MappingRules, subject_of


def common(text):
    return Name([NameAttribute(NameOID.COMMON_NAME, text)])


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (
            "CN=c,UID=u,DC=d,STREET=r,OU=x,O=o,L=l,ST=s,C=DE",
            "CN=c,UID=u,DC=d,STREET=r,OU=x,O=o,L=l,ST=s,C=DE",
        ),
        ("1.2.840.113549.1.9.1=a@b.c,CN=c", "1.2.840.113549.1.9.1=#16056140622e63,CN=c"),
        ("2.5.4.12=t,2.5.4.5=12", "2.5.4.12=#0c0174,2.5.4.5=#13023132"),
        (common('a,b=c+"d"<e>;#\\'), r"CN=a\,b\=c\+\"d\"\<e\>\;\#" + "\\\\"),
        (common("  a  b  "), r"CN=\ \ a  b\ \ "),
        (common("Jürgen 東京"), "CN=Jürgen 東京"),
        (common("a\0b"), r"CN=a\00b"),
        (Name([RelativeDistinguishedName([*common("zz"), *Name.from_rfc4514_string("OU=a")])]), "OU=a+CN=zz"),
    ],
)
def test_a_subject_is_written_as_in_java(tmp_path, name, expected):
    assert subject_of(Authority(tmp_path).issue(name).der) == expected


@pytest.mark.parametrize(
    ("rules", "subject", "expected"),
    [
        ("DEFAULT", "CN=a,O=b", "CN=a,O=b"),
        ("RULE:^CN=(.*?),OU=S.*$/$1/,DEFAULT", "CN=a,OU=S,O=x", "a"),
        ("RULE:^CN=(.*?),OU=S.*$/$1/,,DEFAULT,", "CN=a,OU=T", "CN=a,OU=T"),
        ("RULE:^CN=(.*?),OU=(.*?)$/$1@$2/U ,\n DEFAULT", "CN=a,OU=b", "A@B"),
        ("RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L", "O=x,CN=A.b,C=d", "a.b"),
        ("RULE:^CN=(.*)$/$1$2$12/", "CN=a", "a$2a2"),
        (r"RULE:^CN=(.*)\/(.*)$/$2\/$1/", "CN=a/b", "b/a"),
        (r"RULE:^CN=(?<n>\p{Alpha}+)(x)?$/${n}$2\$/", "CN=a", "a$"),
        (r"RULE:^(?i)cn=([\w-.]+)\Q.+\E/$1/", "CN=A-b.+", "A-b"),
        ("RULE:.*/all/", "CN=a", "allall"),
        (r"RULE:^CN=(\w+)\s*$/$1/,DEFAULT", "CN=a\xa0", "CN=a\xa0"),
        (r"RULE:^CN=(\w+).*$/$1/,DEFAULT", "CN=a\u2028b", "CN=a\u2028b"),
        (r"RULE:^CN=(\w+).*$/$1/,DEFAULT", "CN=a\rb", "CN=a\rb"),
        (r"RULE:^CN=(\w+)$/$1/,DEFAULT", "CN=a\n", "CN=a\n"),
        (r"RULE:(?s)^CN=(\w+).*$/$1/,DEFAULT", "CN=a\x85b", "a"),
        (r"RULE:^CN=(?s:(.)).$/$1/,DEFAULT", "CN=\r\r", "CN=\r\r"),
        (r"RULE:^CN=([].$]+)$/$1/", "CN=].$", "].$"),
        (r"RULE:(?m)CN=(\w+)$\s^.*/$1/", "CN=a\rb", "a"),
        ("RULE:(?i)CN=kafka/node/,DEFAULT", "CN=\u212aafka", "CN=\u212aafka"),
    ],
)
def test_the_first_rule_that_matches_gives_the_name(rules, subject, expected):
    assert MappingRules(rules).name_of(subject) == expected


@pytest.mark.parametrize("rules", ["RULE:CN=a/b/", ""])
def test_a_rule_must_match_the_whole_subject(rules):
    with pytest.raises(ValueError, match=r"no rule of ssl\.principal\.mapping\.rules matches 'CN=ab'"):
        MappingRules(rules).name_of("CN=ab")


@pytest.mark.parametrize(
    "rules",
    [
        *("default", "RULE:a/b", "RULE:a/b/l", "RULE:(/b/", "RULE:a/${x}/", "RULE:[a-z&&[^b]]/c/"),
        *(r"RULE:(?u:\w)/b/", r"RULE:\v/b/", "DEFAULT\xa0"),
    ],
)
def test_rules_that_cannot_be_followed_are_refused(rules):
    with pytest.raises(ValueError, match="RULE:"):
        MappingRules(rules)
