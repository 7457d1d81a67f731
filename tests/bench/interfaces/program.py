"""What `own_programs` and `peer_programs` share: how they take their job, and how they measure."""

import gc
import pickle
import sys
import time
from pathlib import Path
from statistics import median


def serve(functions, warm_up):
    """Calls the function that `Side.call` has named, and prints its result."""
    name, address, arguments = pickle.loads(Path(sys.argv[1]).read_bytes())
    warm_up(address)
    gc.freeze()  # the collector would otherwise walk through the input, which a real program does not hold
    sys.stdout.buffer.write(pickle.dumps(functions[name](address, **arguments)))


def timed(function):
    """Makes a function return the CPU seconds of all threads, and then its own result."""

    def call(*arguments, **keywords):
        began_s = time.process_time()
        result = function(*arguments, **keywords)
        return time.process_time() - began_s, result

    return call


def median_wait_s(write, values):
    waits = []
    for value in values:
        began_s = time.perf_counter()
        write(value)
        waits.append(time.perf_counter() - began_s)
    return median(waits)
