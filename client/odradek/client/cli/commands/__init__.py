"""The commands of `odradek`, one module each, with a function `fill(parser)`. `transaction` is a short example.

`cli/main` lists them, and imports each only when it is used.
"""
