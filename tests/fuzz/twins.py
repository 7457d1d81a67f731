"""The differential fuzzer: each function and class in C gets the same inputs as its twin in Python.

A file `calls_*.py` has a generator `call_NAME(dice, both)` for each twin. It makes up one input and calls `both` as if
that were the function or class. Results, exceptions, and the arguments after the call must be the same. Afterwards no
memory and no reference may be left over.

`sanitized` builds the library and starts this module with it. The process itself runs the twins only.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from array import array
from collections import Counter
from contextlib import suppress
from ctypes import CDLL, c_size_t
from functools import partial
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from random import Random

from odradek.common.native import TWINS

CPU_S_MAX = 10
_shared_objects = [None, True, False, (), b"", "", -1, 0, 1]
_returned = Counter()


class RefusedError(Exception):
    """Both have raised the same exception. That ends the input, unless the generator goes on."""


class Both:
    """An object from C and its twin. Calls and attributes go to both, and give the twin's result if the two agree.

    A `Both` among the arguments gives each side its own object. In place of `bytes` and `bytearray`, C gets a view of a
    heap block of exactly that size. An instance of a subclass of these is passed as it is.
    """

    def __init__(self, compiled, python, name=""):
        self._sides, self._name = (compiled, python), name

    def __getattr__(self, name):
        return _agreed(f"{self._name}.{name}", *(getattr(side, name) for side in self._sides))

    def __call__(self, *arguments):
        copies = [_copy(arguments, side) for side in (0, 1)]
        results = [_outcome(side, copy) for side, copy in zip(self._sides, copies)]
        result = _agreed(self._name, *results)
        _agreed(f"the arguments after {self._name}", *copies)
        if isinstance(result, _Raised):
            raise RefusedError(result)
        return result

    def within(self, scenario):
        """Return a `Both` for `scenario(function, *arguments)`, which builds the objects that the function changes."""
        return Both(*(partial(scenario, side) for side in self._sides), self._name)

    def misuse(self, *arguments):
        """Call only C, with arguments that no caller may pass. It may raise, but must stay within its memory."""
        _outcome(self._sides[0], _copy(arguments, 0))


class _Raised(tuple):
    """The class of an exception, and its text unless Python has worded it."""


def _outcome(function, arguments):
    try:
        return function(*arguments)
    except Exception as error:
        is_wrong_type = "bad argument to internal function" in str(error)
        if isinstance(error, AssertionError | SystemError) and not is_wrong_type:
            raise
        return _Raised((type(error), "" if type(error).__module__ == "builtins" else str(error)))


def _copy(value, side):
    """Make the arguments anew, so that a reference which C leaks or drops belongs to this input alone."""
    kind = type(value)
    if kind is Both:
        return value._sides[side]
    if kind in (list, tuple):
        return kind(_copy(item, side) for item in value)
    if kind is dict:
        return {key: _copy(item, side) for key, item in value.items()}
    if kind in (bytes, bytearray) and side == 0:
        # Both types end with a spare byte, which would hide an overread.
        view = memoryview(array("B", [0]) * max(len(value), 1))[0 if value else 1 :]
        view[:] = value
        return view.toreadonly() if kind is bytes else view
    return kind(value) if kind is bytearray else value


def _comparable(value):
    """Add the types, since 1 == True and a named tuple equals a plain one."""
    if isinstance(value, memoryview):
        return bytes(value) if value.readonly else (bytearray, bytes(value))
    if isinstance(value, list | tuple):
        return type(value), [_comparable(item) for item in value]
    if isinstance(value, dict):
        return dict, [_comparable(item) for item in value.items()]
    if type(value).__name__ in TWINS or callable(value):
        return value.__name__ if isinstance(value, type) else "an object of each side"
    return value if type(value) is bytes else (type(value), value)


def _agreed(name, compiled, python):
    is_same = _comparable(compiled) == _comparable(python)
    assert is_same, f"{name} differs\n  C:      {compiled!r:.2000}\n  Python: {python!r:.2000}"
    if callable(python):
        return Both(compiled, python, name)
    _returned[name] += not isinstance(python, _Raised)
    return Both(compiled, python, type(python).__name__) if type(python).__name__ in TWINS else python


def _public(owner):
    return {name for name in vars(owner) if not name.startswith("_") and not name.isupper()}


def _generators():
    found = {}
    for path in sorted(Path(__file__).parent.glob("calls_*.py")):
        members = vars(import_module(f"tests.fuzz.{path.stem}"))
        found |= {name[5:]: member for name, member in members.items() if name.startswith("call_")}
    return found


def _all_names(core, generators):
    names = _public(core)
    assert not (wrong := (names | TWINS.keys()) - generators.keys()), (
        f"no calls_*.py has a generator for {wrong}"
    )
    assert not (wrong := names ^ TWINS.keys()), f"only in C or only in Python: {wrong}"
    return list(generators)


def _usage_meter():
    """Return a function that counts the allocated memory and the references to objects that all code shares."""
    allocated = sys.getallocatedblocks
    with suppress(AttributeError):
        allocated = CDLL(None)["__sanitizer_get_current_allocated_bytes"]
        allocated.restype = c_size_t

    def measure(counts):
        gc.collect()  # also empties the free lists
        counts[0] = allocated()
        for index, shared in enumerate(_shared_objects, 1):
            counts[index] = min(
                sys.getrefcount(shared), 2**30
            )  # above that it is immortal, as None from 3.12

    return measure


def _try(generator, both, seed, measure):
    """Run one input. Caches grow only at first, so what changes each time that it is repeated has leaked."""
    before, after = (array("q", [0]) * (1 + len(_shared_objects)) for _ in range(2))
    for _ in range(5):
        signal.setitimer(signal.ITIMER_PROF, CPU_S_MAX)  # ends the process, also in a loop of C
        measure(before)
        with suppress(RefusedError):
            generator(Random(seed), both)
        measure(after)
        if before == after:
            return
    names = ["memory", *(f"references to {shared!r}" for shared in _shared_objects)]
    changes = {name: new - old for name, old, new in zip(names, before, after) if new != old}
    raise AssertionError(f"each repetition leaks or loses: {changes}")


def main(library, last_input, only, seed, first, runs):
    """Try the inputs `first` to `first + runs` of each twin. Each is noted before it runs: a sanitizer aborts."""
    core = module_from_spec(spec_from_file_location("_native", library))
    generators, measure = _generators(), _usage_meter()
    _shared_objects.extend(member for member in vars(core).values() if isinstance(member, type))
    note = os.open(last_input, os.O_WRONLY | os.O_CREAT)
    for name in only.split() or _all_names(core, generators):
        compiled = getattr(core, name)
        both = Both(compiled, TWINS[name], name)
        for index in range(int(first), int(first) + int(runs)):
            gc.freeze()  # `measure` looks at new objects only
            os.pwrite(note, f"{name} {seed} {index}".ljust(100).encode(), 0)
            _try(generators[name], both, f"{name} {seed} {index}", measure)
        members = [f"{name}.{one}" for one in _public(compiled)] if isinstance(compiled, type) else []
        untried = [one for one in (name, *members) if not _returned[one]]
        assert int(runs) == 1 or not untried, f"no input has got a result from {untried}"
        sys.stdout.write(f"twins: {name}: {runs} inputs, {_returned[name]} results, no finding\n")
        sys.stdout.flush()
