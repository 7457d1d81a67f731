"""Sockets of the Kafka protocol, without TLS or SASL: listeners, flow control, and connections to other nodes.

Start with `listener` and `connection`; `peer` is the client's side.
"""
