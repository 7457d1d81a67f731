"""Gives `selection` the `Calls` of `client/filling`."""

from odradek.client.filling.calls import Calls as Calls
