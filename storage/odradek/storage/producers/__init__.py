"""The producer state of a partition's log: sequence numbers, open transactions and aborted ones.

Start with `producer_state`.
"""
