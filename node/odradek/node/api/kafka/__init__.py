"""Serves the Kafka protocol: connections, SASL, throttling, and a handler for each API key.

Start with `table`, which has a row for each key, and `session`, which serves one connection.
"""
