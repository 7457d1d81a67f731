"""Shows the progress of a long command on stderr, if that is a terminal."""

from __future__ import annotations

import sys
from types import TracebackType
from typing import Any


class ProgressBar:
    """Draws a progress bar: `with ProgressBar("writing", total) as progress: progress.update(done, "12 MB/s")`.

    rich is loaded only for a terminal. `total` is None if it is not known. `hidden` draws nothing, for use while the
    user types at the terminal."""

    def __init__(self, what: str, total: int | None, *, hidden: bool = False) -> None:
        self._hidden = hidden
        self._what = what
        self._total = total
        self._bar: Any = None
        self._task: Any = None

    def __enter__(self) -> ProgressBar:
        if sys.stderr.isatty() and not self._hidden:
            from rich.console import Console
            from rich.progress import BarColumn, TaskProgressColumn, TextColumn, TimeRemainingColumn
            from rich.progress import Progress as Bar

            columns = (
                TextColumn("{task.description}"),
                BarColumn(),
                TaskProgressColumn(),
                TextColumn("{task.fields[note]}"),
                TimeRemainingColumn(),
            )
            self._bar = Bar(*columns, console=Console(stderr=True), transient=True, refresh_per_second=5)
            self._task = self._bar.add_task(self._what, total=self._total, note="")
            self._bar.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._bar is not None:
            self._bar.stop()

    def update(self, done: int, note: str = "") -> None:
        """Set the amount that is done, and the note beside the bar."""
        if self._bar is not None:
            self._bar.update(self._task, completed=done, note=note)
