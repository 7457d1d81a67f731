"""Reads definitions files. Start at `document`, which calls `json.loads` or the loader of `yaml_text`.

Either call would hold the event loop, so a file that a client sends is parsed in `child_process`. `files` finds the
files that a node loads before it serves clients.
"""
