"""TLS for listeners and for connections to other nodes: key stores, trust stores, principals, and replacing
certificates at run time.

Start with `certificates`, then `transport`.
"""
