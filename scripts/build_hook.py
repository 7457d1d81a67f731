"""The hook by which hatchling compiles the C part. Without a compiler the package is built in pure Python."""

import runpy
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class NativeHook(BuildHookInterface):
    """Compiles the library in the source tree, where an editable install finds it, and adds it to a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        script = runpy.run_path(str(Path(self.root, "scripts/build_native.py")))
        if failure := script["build"]():
            self.app.display_warning(f"Odradek will run in pure Python, which is slower: {failure}")
        elif version != "editable":
            platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
            build_data.update(pure_python=False, tag=f"cp311-abi3-{platform}")
            build_data["force_include"][str(script["LIBRARY"])] = f"odradek/common/{script['LIBRARY'].name}"
