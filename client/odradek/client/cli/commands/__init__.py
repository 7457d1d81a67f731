"""One module for each command, with a function `fill(parser)`.

`cli/main` lists them, and imports each only when it is used.
"""
