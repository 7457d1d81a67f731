"""The `odradek` command, except `start`.

Start with `main`, which lists `commands`. `parsing` reads a command's arguments, `running` runs it and reports its
errors, and `connecting/target` finds its cluster. The other folders have the commands' helpers, and `serving` has those
of a command that runs as a service.
"""
