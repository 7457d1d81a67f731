"""The public names of `worker/redriving`, at the path from which programs import them."""

from odradek.client.patterns.worker.redriving import Predicate, redrive

__all__ = ["Predicate", "redrive"]
