"""The commands of `odradek`, one module each, with a function `fill(parser)`. `topics/transaction` is a short example.

`cli/main` lists them, and imports each only when it is used. The folders group them by subject. The modules beside the
folders are about the whole cluster, or about the command itself.
"""
