"""Chooses the cluster of a command, and its credentials. Start with `profiles`."""
