import pytest

from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.persistent_map import PersistentMap


def nodes_of(node):
    inner = [each for child in node for each in nodes_of(child)] if isinstance(node, tuple) else []
    return [node, *inner]


def test_holds_what_a_dict_holds():
    entries = {f"topic-{number}": number for number in range(5000)}
    made = PersistentMap(entries)
    assert made == entries
    assert len(made) == 5000
    assert made["topic-77"] == 77
    assert "topic-5000" not in made
    assert made.get("topic-5000") is None
    with pytest.raises(KeyError):
        made["nothing"]


def test_a_change_copies_one_path_and_shares_the_rest():
    before = PersistentMap({f"topic-{number}": number for number in range(20_000)})
    after = before.updated({"topic-3": 0})
    kept = {id(node) for node in nodes_of(before._root)}
    fresh = [node for node in nodes_of(after._root) if id(node) not in kept]
    assert 0 < len(fresh) <= 9
    assert sum(len(node) for node in fresh) < 200


def test_keys_of_every_kind_that_metadata_uses():
    keys = ["name", b"0123456789abcdef", -7, (2, "name"), (4, "name")]
    made = PersistentMap({key: at for at, key in enumerate(keys)})
    assert [made[key] for key in keys] == [0, 1, 2, 3, 4]


def test_keys_whose_hashes_collide_completely_are_kept_apart(monkeypatch):
    monkeypatch.setattr("odradek.node.metadata.persistent_map._stable_hash", lambda key: 5)
    made = PersistentMap({f"k{number}": number for number in range(500)})
    assert made == {f"k{number}": number for number in range(500)}
    assert len(made.updated({f"k{number}": None for number in range(500)})) == 0


def test_iteration_order_depends_on_the_keys_alone():
    one = PersistentMap({f"k{number}": 1 for number in range(1000)})
    assert list(one)[:3] == list(PersistentMap(dict.fromkeys(one, 2)))[:3]
    assert list(one) != sorted(one)


@pytest.mark.parametrize("key_of", [lambda kind, name: (kind, name), lambda kind, name: (kind, 3, name)])
def test_an_enum_in_a_key_finds_what_its_number_has_stored(key_of):
    names = [f"topic-{number}" for number in range(500)]  # more than one leaf holds
    made = PersistentMap({key_of(2, name): name for name in names})
    assert [made.get(key_of(ResourceType.TOPIC, name)) for name in names] == names


@pytest.mark.parametrize("size", [5, 128, 5000])
def test_the_difference_of_two_versions_leads_from_either_to_the_other(size):
    first = PersistentMap({number: str(number) for number in range(size)})
    second = first.updated({1: None, 2: "changed", -1: "new", -2: "new"})
    for before, after in (first, second), (second, first):
        removed, added = after.difference_from(before)
        assert removed.items() <= before.items()
        assert {key: value for key, value in before.items() if key not in removed} | added == dict(after)
        assert len(removed) + len(added) == 5
