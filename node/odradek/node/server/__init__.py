"""Starts and stops a node: opens its listeners, finds the controller quorum, and registers the broker.

Start with `server`.
"""
