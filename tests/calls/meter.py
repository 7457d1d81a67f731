"""Records the nodes' Python calls. As in cProfile, each resumption of a generator or coroutine is a call."""

import os
import re
import sys
import threading
from collections import Counter

_DRIVER = os.path.dirname(__file__)
_TURN, _THREAD = "-- turn of the loop", "-- in a thread"


class CallMeter:
    def __init__(self):
        self._events = []  # (depth, code) for a call, or a line of text
        self._heading = _TURN
        self._depth = 0
        self._profile = None

    def start(self):
        self._profile = self._on_event
        threading.setprofile(self._profile)

    def stop(self):
        self._profile = None

    def note(self, text):
        if self._profile:
            self._events.append(text)

    def between_turns(self, step):
        sys.setprofile(None)
        self._heading, self._depth = _THREAD, 0
        step()
        self._heading, self._depth = _TURN, 0
        sys.setprofile(self._profile)

    def _on_event(self, frame, event, _):
        if event == "call" and not frame.f_code.co_filename.startswith(_DRIVER):
            if self._heading:
                self._events.append(self._heading)
                self._heading = None
            self._events.append((self._depth, frame.f_code))
            self._depth += 1
        elif event == "return" and not frame.f_code.co_filename.startswith(_DRIVER):
            self._depth -= 1

    def turns(self):
        return self._events.count(_TURN)

    def functions(self):
        return Counter(_name(event[1]) for event in self._events if isinstance(event, tuple))

    def trace(self):
        return [one if isinstance(one, str) else "  " * (one[0] + 1) + _name(one[1]) for one in self._events]


def _name(code):
    path = re.split(r"/odradek/|/python3\.\d+/", code.co_filename)[-1]
    return f"{code.co_qualname}  {path}:{code.co_firstlineno}"
