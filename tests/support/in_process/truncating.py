"""Truncations that run to their end at once, for tests of what they leave."""

from odradek.common.slices import finish
from odradek.storage.partition import truncation


def truncate(log, offset):
    return finish(truncation.truncate(log, offset))


def start_over(log, offset):
    return finish(truncation.start_over(log, offset))


def repair(log):
    return finish(truncation.repair(log))
