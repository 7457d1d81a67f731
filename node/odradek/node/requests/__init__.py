"""The path of every request: the row of its API, its context, and routing to the node that owns it.

It imports no handler and no security. Start with `api`, then `router`.
"""
