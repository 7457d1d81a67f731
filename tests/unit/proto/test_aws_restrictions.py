"""Which policies of SQS and SNS restrict something."""

import json

import pytest

from odradek.proto.aws.restrictions import restriction_in

ALLOW = {"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "sqs:SendMessage"}


@pytest.mark.parametrize(
    ("changes", "restriction"),
    [
        ({}, ""),
        ({"Condition": {"ArnEquals": {"aws:SourceArn": "a"}, "StringEquals": {"AWS:SourceOwner": "1"}}}, ""),
        ({"Condition": {"ForAllValues:ArnLike": {"aws:SourceArn": ["a*"]}}}, ""),
        ({"Effect": "Deny"}, "a statement with the Effect Deny"),
        ({"Effect": None}, "a statement without an Effect"),
        ({"NotPrincipal": {"AWS": "eve"}}, "the element NotPrincipal"),
        (
            {"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}},
            "the condition IpAddress on aws:SourceIp",
        ),
        (
            {"Condition": {"ArnNotEquals": {"aws:SourceArn": "a"}}},
            "the condition ArnNotEquals on aws:SourceArn",
        ),
        ({"Condition": {"Bool": True}}, "a malformed Condition"),
    ],
)
def test_only_a_statement_that_plainly_allows_restricts_nothing(changes, restriction):
    for statements in ALLOW | changes, [ALLOW, ALLOW | changes]:
        assert restriction_in(json.dumps({"Version": "2012-10-17", "Statement": statements})) == restriction


def test_a_misspelt_element_may_hide_a_restriction():
    assert restriction_in('{"statement": []}') == "the element statement"
