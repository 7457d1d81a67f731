"""The size limit of definitions, which clients check before they send a file, and nodes when they get one."""

from __future__ import annotations

from typing import Final

DEFINITIONS_BYTES_MAX: Final = 32 * 1024 * 1024
TOO_LARGE: Final = f"definitions may have {DEFINITIONS_BYTES_MAX // 1024**2} MiB: import them in parts"
