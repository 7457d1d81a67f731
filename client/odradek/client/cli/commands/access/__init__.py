"""The commands that say who may log in and what they may do: `user`, `token`, `acl` and `quota`."""
