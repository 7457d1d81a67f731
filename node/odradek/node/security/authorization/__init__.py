"""Decides what a principal may do, by the ACLs.

Start with `access`, which guards every request; `rules` says where each API names its resources, `authorizer`
matches the ACLs, and `exclusive_queues` has what only a queue's owner may do.
"""
