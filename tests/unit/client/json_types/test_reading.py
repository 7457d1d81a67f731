from __future__ import annotations

import enum
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Literal

import pydantic
import pytest

from odradek.client import json_as, json_serializer


class Kind(enum.Enum):
    PLAIN = "plain"


class Visit(pydantic.BaseModel):
    at: datetime
    page_id: int = pydantic.Field(alias="pageId")


@dataclass(frozen=True, slots=True)
class Mail:
    to: str
    weight: float = 1
    kind: Kind = Kind.PLAIN
    side: Literal["in", "out"] = "in"
    replies: list[Mail] = field(default_factory=list)
    sizes: dict[str, int] | None = None
    visit: Visit | None = None
    rest: Any = None


@dataclass
class Scan:
    image: bytes


VISIT = Visit(at=datetime(2026, 1, 31, tzinfo=UTC), pageId=7)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Mail, Mail("alice", 2.5, replies=[Mail("bob")], sizes={"a": 1}, visit=VISIT, rest=[{"a": None}])),
        (Visit, VISIT),
        (dict, {"a": [1]}),
        (list[Mail], [Mail("alice")]),
    ],
)
def test_an_object_comes_back(kind, value):
    assert json_as(kind)(json_serializer(value)) == value


def test_a_field_of_a_newer_sender_is_ignored():
    assert json_as(Mail)(b'{"to": "alice", "cc": "bob"}') == Mail("alice")


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"[]", "Mail must be dict"),
        (b"{}", "Mail.to is missing"),
        (b'{"to": 7}', "Mail.to must be str, not 7"),
        (b'{"to": "a", "weight": true}', "Mail.weight must be float"),
        (b'{"to": "a", "kind": "x"}', r"Mail.kind must be one of \['plain'\]"),
        (b'{"to": "a", "replies": [{"to": null}]}', r"Mail.replies\[0\].to must be str"),
        (b'{"to": "a", "sizes": {"b": "1"}}', r"Mail.sizes\['b'\] must be int"),
        (b'{"to": "a", "visit": {"pageId": 1}}', r"(?s)at\s+Field required.*while reading Mail.visit"),
    ],
)
def test_a_wrong_value_is_named(data, cause):
    with pytest.raises(ValueError, match=cause):
        json_as(Mail)(data)


def test_a_type_that_json_cannot_hold_is_refused_before_the_first_record():
    with pytest.raises(TypeError, match=r"bytes.*use a pydantic model"):
        json_as(Scan)
