"""Decides what a principal may do, by the ACLs.

Start with `access`, which guards every request; `rules` says where each API names its resources, and `authorizer`
matches the ACLs.
"""
