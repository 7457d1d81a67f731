"""The sockets of the Kafka protocol, without TLS or SASL: listeners, flow control, and connections to other nodes.

Start with `listener` and `connection`, the server's side. `peer` is the client's side. `link` and `links` let many
requests to one node share a connection.
"""
