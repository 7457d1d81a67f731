"""What both clients and nodes know of definitions files."""

from __future__ import annotations

from typing import Final

DEFINITIONS_BYTES_MAX: Final = 32 * 1024 * 1024
"""Clients check it before they send a file, and nodes when they get one."""
TOO_LARGE: Final = f"definitions may have {DEFINITIONS_BYTES_MAX // 1024**2} MiB: import them in parts"

LOADED_NOTE: Final = "definitions "
"""Begins the name of each note in which a start records an entry that it has loaded. A restore brings these back."""
