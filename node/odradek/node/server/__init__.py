"""Starts and stops a node: opens its listeners, finds the controller quorum, and registers the broker.

Start with `server`.

With `--processes`, all processes of a host share the ports of AMQP and SQS. The path of a connection to one of them:

1. `server/shared_port` accepts the connection in the supervisor, and offers its socket to the next process
   (`net/handoff`).
2. `server/protocol_listener` takes it if the process holds its lease and is within its connection limits. TLS and the
   login follow as on any port.
3. If the process declines, dies or is silent for half a second, the next one gets the offer. If all decline, one of
   them refuses the client.
"""
