"""The sockets of the Kafka protocol, without TLS or SASL: listeners, flow control, and connections to other nodes.

Start with `listener` and `connection`, the server's side. `peer` is the client's side. `link` and `links` let many
requests to one node share a connection.

The path of a large request:

1. `net/inbox` reserves memory for the request from `runtime/memory_limit`.
2. The decoder, the handler and the encoder yield after every few partitions, so other clients are served in between.
3. `net/outbox` sends the response in pieces. Records stay in their file until the socket has room for them.
"""
