"""Copies the messages that a queue gives up to its dead-letter topic or exchange.

Start at `dead_letters`, which repeats the writes to one of two destinations: `topic_letters` or `exchange_letters`.
`stuck_letters` serves an operator's requests for the latter. `dead_letter_limits` runs on the controller, and lets a
dead-letter topic take whatever its queues' topics take. `letter_sending` is the task of one write.
"""
