"""Routes each request to the node that must handle it, and defines the API table's entries and the request context.

It imports neither the handlers nor `security`. Start with `api`, then `router`.
"""
