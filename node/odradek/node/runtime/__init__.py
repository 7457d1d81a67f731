"""What all parts of a node need from the process: timers, clocks, logging, signals and the memory limit.

Start with `deadline_timer` and `memory_limit`.
"""
