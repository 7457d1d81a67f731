"""The client for code without asyncio: Flask, Django, scripts and notebooks.

    from odradek.client.sync import Producer

    with Producer("localhost:50051") as producer:
        producer.publish("greetings", b"hello")

Each class has the settings, methods and errors of its namesake in `odradek.client`, which it runs on an event loop in
the background (start with `background`). Threads can share a client. Guide: docs/use/python.md.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

# Exit handlers run in reverse order. The one that closes the clients must be older than those of the program.
from odradek.client.sync import background  # noqa: F401

if TYPE_CHECKING:
    from odradek.client.sync.admin import Admin
    from odradek.client.sync.consumer import Consumer
    from odradek.client.sync.producer import Producer
    from odradek.client.sync.queue_consumer import QueueConsumer

__all__ = ["Admin", "Consumer", "Producer", "QueueConsumer"]

_MODULES = {
    "Admin": "admin",
    "Consumer": "consumer",
    "Producer": "producer",
    "QueueConsumer": "queue_consumer",
}


def __getattr__(name: str) -> Any:
    """Import each class at its first use, so that a script which only produces loads neither consumers nor `Admin`."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
    return value


def __dir__() -> list[str]:
    return sorted(set(globals()) | set(__all__))
