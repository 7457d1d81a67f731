"""Reads JSON as the types that a program declares. Start with `reading`, which has `json_as`.

* `fit` notes how well a value fits a type, and `unions` chooses a member by these notes.
* `values` reads single values and collections, and `objects` reads classes with fields.
* `models` reads pydantic models. They are recognised by their methods, so pydantic is optional.
* `constructors` makes a dataclass of its fields, and `model_schemas` lets a model read all that it writes.
* `round_trip` refuses to send an object that would come back changed. `differences` compares models for it,
  and `shapes` says which of them must be compared.
* `subclasses` reads a field as the subclass that has written it.
* `hints` removes aliases and other wrappers from type hints.
"""

from odradek.client.json_types.reading import json_as

__all__ = ["json_as"]
