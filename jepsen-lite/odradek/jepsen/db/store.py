"""The store of tiered storage in a run: a folder outside the nodes' disks, which no disk fault reaches.

The nodes know it by a symbolic link. While the link's target is missing, they see what an unmounted share looks like.
"""

from __future__ import annotations

from pathlib import Path


class Store:
    """The store in a run's folder. `objects` has the files, and `link` is the nodes' URL."""

    def __init__(self, run_folder: Path) -> None:
        self.objects = run_folder.resolve() / "objects"
        self.link = self.objects.with_name("store")

    def create(self) -> None:
        self.objects.mkdir()
        self.connect()

    def connect(self) -> None:
        self._point_to(self.objects.name)

    def disconnect(self) -> None:
        self._point_to("away")

    def _point_to(self, name: str) -> None:
        """Replace the link in one step: a node that found no link would create a folder in its place."""
        fresh = self.link.with_suffix(".new")
        fresh.symlink_to(name)
        fresh.replace(self.link)
