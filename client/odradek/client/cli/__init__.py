"""The `odradek` command, except `start`.

Start with `main`, which parses the arguments and runs one of `commands`. The other folders have their helpers,
and `serving` has those of a command that runs as a service.
"""
