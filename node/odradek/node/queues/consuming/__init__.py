"""The share consumer behind one Receive stream: membership, fetching within the credit, locks and settlements.

Start with `worker`.
"""
