"""The hook by which hatchling compiles the C part. Without a compiler the package is built in pure Python."""

import runpy
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class NativeHook(BuildHookInterface):
    """Compiles the library into a wheel, or for an editable install into the checkout, which a wheel leaves alone."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        script = runpy.run_path(str(Path(self.root, "scripts/build_native.py")))
        self._folder = TemporaryDirectory()
        library = script["LIBRARY"]
        if version != "editable":
            library = Path(self._folder.name, library.name)
        if failure := script["build"](library):
            self.app.display_warning(f"Odradek will run in pure Python, which is slower: {failure}")
        elif version != "editable":
            # The stable ABI promises that a library loads on the Python that built it, and on later ones.
            platform = self.build_config.builder.get_best_matching_tag().rpartition("-")[2]
            build_data.update(pure_python=False, tag=f"cp3{sys.version_info.minor}-abi3-{platform}")
            build_data["force_include"][str(library)] = f"odradek/common/{library.name}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._folder.cleanup()
