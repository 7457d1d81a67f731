"""Starts and stops a node: its listeners, and joining a cluster. Start with `server`."""
