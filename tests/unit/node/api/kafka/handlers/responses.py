"""Fields of responses, in a form that one assertion can compare."""

from operator import attrgetter

from odradek.proto.kafka.errors import ErrorCode

NOT_ASKED = -(2**31)
"""Authorized operations that the request did not ask for."""
NO_ID, UNKNOWN_ID = bytes(16), b"?" * 16


def pick(found, names):
    """The fields of a structure, or of each in a list: one value for one name, a tuple for several."""
    get = attrgetter(*names.split())
    return [get(one) for one in found] if isinstance(found, list) else get(found)


def error(found):
    """The name of the error of a structure, or of each in a list."""
    return [error(one) for one in found] if isinstance(found, list) else ErrorCode(found.error_code).name
