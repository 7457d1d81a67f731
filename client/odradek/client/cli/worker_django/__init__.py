"""Django in `odradek worker`.

`setup` decides when to call `django.setup()`. `failed_import` clears the way for a second import of the program, and
`loggers` keeps Django's LOGGING from silencing the worker.
"""
