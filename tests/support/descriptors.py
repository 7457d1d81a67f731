"""Uses up the file descriptors of this process for a moment."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def no_descriptors(but: int = 0) -> Iterator[None]:
    """The soft limit is as many open files as there are, and `but` more; the hard limit stays."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = [os.open(os.devnull, os.O_RDONLY)]
    free = taken[0]
    highest = max(map(int, os.listdir("/dev/fd")))
    while free <= highest:  # no gap is left below the limit
        free = os.open(os.devnull, os.O_RDONLY)
        taken.append(free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (free + 1 + but, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
        for descriptor in taken:
            os.close(descriptor)
