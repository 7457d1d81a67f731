"""The error of a worker that refuses its queue."""


class WrongQueueError(ValueError):
    """The queue is not what the worker's settings ask for. `odradek worker` prints the message without a traceback."""
