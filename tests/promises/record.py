"""`python -m tests.promises.record` writes the surface and the stored data of this release. Commit both."""

from pathlib import Path
from tempfile import TemporaryDirectory

from tests.promises import sample_data, surface

from odradek.common.version import VERSION

if __name__ == "__main__":
    with TemporaryDirectory() as node, TemporaryDirectory() as data:
        surface.write(VERSION, surface.current(Path(node)))
        sample_data.store(VERSION, Path(data))
