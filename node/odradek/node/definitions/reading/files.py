"""Finds definitions files on disk, and decodes and parses them."""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from odradek.common import text_files
from odradek.common.slices import Steps
from odradek.node.definitions.reading.document import Document, UnreadableError
from odradek.node.definitions.reading.json_text import read_json
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE

_SUFFIXES: Final = (".json", ".yaml", ".yml")
_BYTES_PER_STEP: Final = 256 * 1024
_FIRST_CHARACTER: Final = re.compile(r"\S")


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


def parse_files(files: Sequence[DefinitionsFile]) -> Steps[dict[str, Document]]:
    """Return the document of each file by its name. Raises UnreadableError."""
    documents = {}
    for file in files:
        try:
            documents[file.name] = yield from _parse(file.content)
        except UnreadableError as error:
            raise UnreadableError(f"{file.name}: {error}" if file.name else str(error)) from None
    return documents


def _parse(content: bytes) -> Steps[Document]:
    if len(content) > DEFINITIONS_BYTES_MAX:
        raise UnreadableError(TOO_LARGE)
    text = yield from _decode(content)
    first = _FIRST_CHARACTER.search(text)
    if first is None:
        raise UnreadableError("the file is empty")
    if first[0] in "{/":  # JSON may begin with a comment
        return (yield from read_json(text))
    from odradek.node.definitions.reading.yaml_text import read_yaml  # PyYAML takes long to import

    return (yield from read_yaml(text))


def _decode(content: bytes) -> Steps[str]:
    encoding = text_files.encoding_of(content)
    decoder = codecs.getincrementaldecoder(encoding)()
    parts: list[str] = []
    for start in range(0, len(content), _BYTES_PER_STEP):
        end = start + _BYTES_PER_STEP
        try:
            parts.append(decoder.decode(content[start:end], final=end >= len(content)))
        except UnicodeDecodeError as error:
            parts.append(error.object[: error.start].decode(encoding, "replace"))
            line = sum(part.count("\n") for part in parts) + 1
            raise UnreadableError(f"line {line} is not {encoding.upper()}: save the file as UTF-8") from None
        yield
    if parts:
        parts[0] = parts[0].lstrip(text_files.MARK)
    return "".join(parts)
