"""Finds definitions files on disk, and parses them."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from odradek.node.definitions.reading.document import Document, parse_document
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE

_SUFFIXES: Final = (".json", ".yaml", ".yml")


class DefinitionsFile(NamedTuple):
    """The content of a file. It needs a name only if it is one of several."""

    content: bytes
    name: str = ""


def files_at(path: str) -> list[DefinitionsFile]:
    """Read a file, or the JSON and YAML files of a folder in the order of their names. Raises UnreadableError."""
    try:
        if not os.path.isdir(path):
            return [DefinitionsFile(_content_of(Path(path), DEFINITIONS_BYTES_MAX))]
        files = []
        room = DEFINITIONS_BYTES_MAX
        for one in sorted(filter(_is_definitions_file, Path(path).iterdir())):
            files.append(DefinitionsFile(_content_of(one, room), one.name))
            room -= len(files[-1].content)
    except OSError as error:
        raise UnreadableError(f"cannot read {error.filename}: {error.strerror}") from None
    if not files:
        raise UnreadableError(
            f"the folder has no file that ends with {', '.join(_SUFFIXES)}."
            " Docker mounts an empty folder in place of a file that does not exist"
        )
    return files


def _is_definitions_file(path: Path) -> bool:
    return path.suffix.lower() in _SUFFIXES and not path.name.startswith(".") and path.is_file()


def _content_of(path: Path, bytes_max: int) -> bytes:
    with path.open("rb") as file:
        content = file.read(bytes_max + 1)
    if len(content) > bytes_max:
        raise UnreadableError(TOO_LARGE)
    return content


def parse_files(files: Sequence[DefinitionsFile]) -> dict[str, Document]:
    """Return the document of each file by its name. Raises UnreadableError."""
    documents = {}
    for file in files:
        try:
            documents[file.name] = parse_document(file.content)
        except UnreadableError as error:
            raise UnreadableError(f"{file.name}: {error}" if file.name else str(error)) from None
    return documents
