"""The `odradek` command, except `start`.

`main` parses the arguments and runs one of `commands`; the other modules are what commands share.
"""
