"""Defines the error that ends the reading of a definitions file."""


class UnreadableError(ValueError):
    """A file cannot be read as definitions. The message never quotes a value, which may be a password."""
