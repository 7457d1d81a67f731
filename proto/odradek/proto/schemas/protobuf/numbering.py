"""The indexes by which a record names its message, on which clients disagree.

A map declares a nested message, its entry. A descriptor counts it, and Java counts only what a text spells out.

So a nested message after a map has two indexes. If no field has it as its type, text and descriptor are two schemas,
and readers count as the writer did. `normalize=true` merges them, which is safe if no client is in Java, or if all are
and normalize. If a field has it, they are one schema, and a reader without the class may pick a neighbouring message.
"""

from collections.abc import Iterator
from operator import le
from typing import Any, NamedTuple

from odradek.proto.schemas.protobuf.parsing import messages


class MessagePlace(NamedTuple):
    """A message's indexes in the descriptor, and what they are if no entry or every entry comes before it."""

    name: str
    is_field: bool
    indexes: tuple[int, ...]
    lowest: tuple[int, ...]
    highest: tuple[int, ...]

    @property
    def is_disputed(self) -> bool:
        """Whether it is meant for whole records, as no field has it, and clients number it differently."""
        return not self.is_field and self.indexes != self.lowest

    def may_have(self, indexes: tuple[int, ...]) -> bool:
        """Whether some client may give it these indexes."""
        if len(indexes) != len(self.indexes):
            return False
        return all(map(le, self.lowest, indexes)) and all(map(le, indexes, self.highest))


def places(file: Any) -> Iterator[MessagePlace]:
    used = {field.type_name[1:] for message in messages(file.message_type) for field in message.field}
    scopes = [(MessagePlace(file.package, False, (), (), ()), file.message_type)]
    for outer, types in scopes:
        declared = [(index, each) for index, each in enumerate(types) if not each.options.map_entry]
        for rank, (index, message) in enumerate(declared):
            name, last = f"{outer.name}.{message.name}".lstrip("."), rank + len(types) - len(declared)
            paths = (*outer.indexes, index), (*outer.lowest, rank), (*outer.highest, last)
            yield (place := MessagePlace(name, name in used, *paths))
            scopes.append((place, message.nested_type))
