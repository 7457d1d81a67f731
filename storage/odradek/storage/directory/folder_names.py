"""The names of folders that hold a deleted log, a log that is set aside, or the copy of one that is being moved."""

from typing import Final

DELETE_SUFFIX: Final = "-delete"
STRAY_SUFFIX: Final = "-stray"
FUTURE_SUFFIX: Final = "-future"
_MAX_NAME: Final = 255


def name_aside(name: str, unique: str, suffix: str) -> str:
    """Return the new name for the folder of the log `name`. A long topic name is shortened, as in Kafka."""
    ending = f".{unique}{suffix}"
    topic, _, partition = name.rpartition("-")
    return f"{topic[: _MAX_NAME - len(ending) - len(partition) - 1]}-{partition}{ending}"


def log_name_of_future(directory: str) -> str:
    """Return the name of the log (`topic-3`) for the directory name of its future log."""
    return directory.rpartition(".")[0]
