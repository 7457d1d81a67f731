import base64

import pytest

from odradek.common.slices import finish
from odradek.node.api.grpc.paging import PAGE_SIZE, PAGE_SIZE_MAX, Paging
from odradek.node.api.grpc.refusal import StatusError

ITEMS = [f"item-{number:04}" for number in range(1500)]


def key(item):
    return (item,)


def page(items, size=0, token="", filters=None):
    return finish(Paging("things", filters or [], size, token).take(items, key))


def test_a_list_that_ends_with_a_page_has_no_token_for_an_empty_one():
    items, token = page(ITEMS[:3], 3)
    assert (items, token) == (ITEMS[:3], "")
    assert page([]) == ([], "")


def test_sizes_have_a_default_and_a_limit():
    assert len(page(ITEMS)[0]) == PAGE_SIZE
    assert len(page(ITEMS, 1_000_000)[0]) == PAGE_SIZE_MAX


def test_a_list_may_change_between_two_pages():
    _, token = page(["a", "c", "e", "g"], 2)
    items, _ = page(
        ["b", "d", "e", "f", "g"], 2, token
    )  # what came before its place is not told, the rest is
    assert items == ["d", "e"]


def test_keys_of_several_parts_are_compared_part_by_part():
    items = [("t", number) for number in (1, 2, 10)] + [("u", 0)]
    first, token = finish(Paging("parts", [], 2).take(items, lambda item: item))
    rest, _ = finish(Paging("parts", [], 2, token).take(items, lambda item: item))
    assert first + rest == items


@pytest.mark.parametrize(
    "token",
    ["x", "!", "ä", "AAAA", "A" * 5000, base64.urlsafe_b64encode(bytes(9) + b"[" * 100_000).decode()],
)
def test_what_is_no_token_is_refused(token):
    with pytest.raises(StatusError, match="page_token does not belong to this request") as raised:
        page(ITEMS, 2, token)
    assert raised.value.status.name == "INVALID_ARGUMENT"


def test_a_token_is_of_its_list_and_of_its_filters():
    _, token = page(ITEMS, 2, filters=["a", 1])
    assert page(ITEMS, 5, token, filters=["a", 1])[0] == ITEMS[2:7]  # another size is no other list
    foreign = [["b", 1], ["a", 2], ["a"], ["a", "1"], []]
    for filters in foreign:
        with pytest.raises(StatusError):
            page(ITEMS, 2, token, filters=filters)
    with pytest.raises(StatusError):
        Paging("others", ["a", 1], 2, token)


def test_a_token_that_was_changed_is_refused():
    _, token = page(ITEMS, 2)
    raw = bytearray(base64.urlsafe_b64decode(token))
    raw[-3] ^= 1
    with pytest.raises(StatusError):
        page(ITEMS, 2, base64.urlsafe_b64encode(raw).decode())


def test_a_token_is_the_same_at_every_node():
    assert Paging("things", ["f"]).token(("a", 1)) == Paging("things", ["f"], 7).token(("a", 1))
