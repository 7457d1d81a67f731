"""Listings that are cut off, and servers that do not have ListObjectsV2."""

# ruff: noqa: F811

import re

import pytest
from tests.support.fake_s3 import LOCATION, in_turn, quick_clock, refusal, s3  # noqa: F401

from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import StoreUnavailableError

FILES = {f"f/{number:04}": 0 for number in range(7)}
PAGE = (200, b"<html><body>back soon</body></html>")


@pytest.fixture
def store(s3):
    s3.files = {f"of x/{name}": b"" for name in FILES}
    s3.page_files = 3
    return open_store(f"{LOCATION}/of x")


def version_1(one):
    return one.page(one.query.get("marker", ""), "NextMarker")


def without_tokens(one):
    return one.page(one.query.get("start-after", ""), "NextMarker")


def with_useless_tokens(one):
    return one.page(one.query.get("start-after", ""), "NextContinuationToken")


@pytest.mark.parametrize(
    "server",
    [version_1, *(pytest.param(one, marks=pytest.mark.ci) for one in (without_tokens, with_useless_tokens))],
)
def test_a_listing_is_continued_without_tokens(s3, store, server):
    s3.fault = server
    s3.page_files = 1000 if server is with_useless_tokens else 3
    more = {f"f/{number:04}": 0 for number in range(s3.page_files + 4)}
    s3.files |= {f"of x/{name}": b"" for name in more}
    assert store.sizes("f") == more
    assert store.sizes("f") == more


@pytest.mark.ci
@pytest.mark.parametrize(("token_tag", "limit"), [("NextMarker", 8), ("NextContinuationToken", 1000)])
def test_a_listing_that_cannot_be_continued_is_refused(s3, store, token_tag, limit):
    s3.fault = lambda one: one.page("", token_tag)
    s3.page_files = limit
    assert store.sizes("f") == FILES
    s3.files = {f"of x/f/{number:04}": b"" for number in range(1001)}
    with pytest.raises(OSError, match=rf"after {limit} files.*ListObjectsV2") as raised:
        store.sizes("f")
    assert raised.type is OSError


@pytest.mark.ci
def test_a_server_may_refuse_start_after(s3, store):
    s3.fault = lambda one: "start-after" in one.query and refusal(501, "NotImplemented")
    s3.page_files = 1000
    assert store.sizes("f") == FILES


@pytest.mark.ci
@pytest.mark.parametrize("page", [0, 1])
@pytest.mark.parametrize(
    "fault",
    [
        (200, b"<ListBucketResult><Contents><Key>of"),
        (200, b"<ListBucketResult>"),
        (200, b""),
        "drop",
        (404, b""),
    ],
    ids=["in a key", "between keys", "nothing", "closed", "404"],
)
def test_a_listing_that_is_cut_off_is_repeated(s3, store, page, fault):
    s3.fault = in_turn(*[None] * page, fault)
    assert store.sizes("f") == FILES


@pytest.mark.ci
def test_a_page_of_a_proxy_does_not_end_a_listing(s3, store):
    s3.fault = in_turn(None, (200, b"<html></html>"))
    assert store.sizes("f") == FILES


def test_the_end_is_confirmed_only_for_the_longest_listing(s3, store):
    s3.page_files = 1000
    s3.files["of x/locks/a"] = b"a"
    store.sizes("f")
    assert len(s3.requests) == 2
    assert store.sizes("locks") == {"locks/a": 1}
    assert len(s3.requests) == 3


@pytest.mark.ci
@pytest.mark.parametrize("answer", [PAGE, refusal(200, "InternalError")], ids=["page", "error"])
def test_a_200_without_a_listing_is_no_empty_folder(s3, store, quick_clock, answer):
    assert store.sizes("none") == {}
    s3.fault = in_turn(answer)
    assert store.sizes("f") == FILES
    s3.fault = lambda _: answer
    with pytest.raises(StoreUnavailableError, match="not with a listing"):
        store.sizes("f")


@pytest.mark.ci
def test_a_proxy_that_takes_over_after_a_full_page_does_not_end_a_listing(s3, store):
    s3.files = {f"of x/f/{number:04}": b"" for number in range(1001)}
    s3.page_files = 1000
    s3.fault = in_turn(None, PAGE, PAGE, PAGE)
    assert len(store.sizes("f")) == 1001


@pytest.mark.ci
@pytest.mark.parametrize("answer", [refusal(400, "InvalidArgument"), refusal(403, "SignatureDoesNotMatch")])
def test_a_server_may_refuse_to_confirm_an_empty_folder(s3, store, answer):
    s3.fault = lambda one: "x-id" in one.query and answer
    assert store.sizes("none") == {}


@pytest.mark.ci
@pytest.mark.parametrize("count", [5, 1000])
def test_a_server_may_list_in_any_order(s3, store, quick_clock, count):
    def backwards(one):
        status, page = one.answer()
        rows = re.findall(b"<Contents>.*?</Contents>", page)
        return status, b"<ListBucketResult>%b</ListBucketResult>" % b"".join(reversed(rows))

    s3.files = {f"of x/f/{number:04}": b"a" for number in range(count)}
    s3.page_files = 1000
    s3.etag = lambda _: "no MD5"
    s3.fault = lambda one: one.verb == "LIST" and backwards(one)
    assert len(store.sizes("f")) == count
    assert store.read("f/0001") == b"a"
