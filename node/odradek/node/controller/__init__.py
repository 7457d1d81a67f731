"""The active controller, and the rules that turn requests into metadata records.

Start with `controller`, then the rules of one subject, such as `topics` or `elections`.
"""
