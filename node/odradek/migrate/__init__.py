"""`odradek migrate`: copies a running Kafka, the *source*, to an Odradek cluster, the *target*, with its offsets.

Start with `migration`. It is a restore whose backup is a cluster. No node runs this code. It stands beside the node
and the client because it needs both: the client's calls, and the node's TLS stores and SASL.
"""
