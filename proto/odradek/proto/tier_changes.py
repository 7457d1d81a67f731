"""The kinds of change to the objects that tiered storage has of a partition."""

from enum import IntEnum


class TierChange(IntEnum):
    """These numbers are in ChangeTier requests, and in the metadata log."""

    BEGIN = 0
    """The leader is about to upload the object. This drops an object that was begun before."""
    STORE = 1
    """The store has the begun object."""
    TRIM = 2
    """The partition's first offset rises to the offset, which drops the objects below it."""
    CLEAR = 3
    """All objects are dropped, because the topic is deleted or has no tiers any more. No request asks for this."""
    FORGET = 4
    """The objects that were dropped earliest are deleted from the store, up to the offset."""
    MARK = 5
    """The store has a mark with the topic's id. Any broker may say so, and the log gets a `RemoteStorageRecord`."""
