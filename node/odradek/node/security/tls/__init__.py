"""TLS for listeners and for connections to other nodes: key stores, trust stores, principals, certificate reloading.

Start with `certificates`, then `transport`."""
