"""Copies the messages that a queue gives up to its dead-letter topic or exchange.

Start at `dead_letters`.
"""
