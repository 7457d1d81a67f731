"""The docstrings behind docs/reference/python.md explain each option of a constructor."""

from __future__ import annotations

import inspect
import sys

import pytest
from typing_extensions import is_protocol

from odradek import client, testing
from odradek.client import patterns

PUBLIC = [getattr(module, name) for module in (client, patterns) for name in module.__all__]
CLASSES = [
    one
    for one in (*PUBLIC, testing.Broker)
    if isinstance(one, type)
    and "__init__" in vars(one)
    and not issubclass(one, Exception)
    and not is_protocol(one)
    and not hasattr(one, "__dataclass_fields__")  # the reference has a table of their fields
]


@pytest.mark.parametrize("owner", CLASSES)
def test_each_option_is_explained(owner: type) -> None:
    options = set(inspect.signature(owner).parameters)
    if settings := getattr(sys.modules[owner.__module__], f"{owner.__name__}Settings", None):
        options = options - {"settings"} | set(settings.__annotations__)
    assert [name for name in options if f"`{name}`" not in (owner.__doc__ or "")] == []
