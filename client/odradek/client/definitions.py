"""The methods of `Admin` that import and export definitions, and the report of an import."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from odradek.client.connection.admin_calls import AdminCalls
from odradek.client.connection.rpc import GrpcRequest, ResponseT, rpc_of
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE
from odradek.v1 import cluster_service_pb2 as cluster_pb
from odradek.v1 import config_service_pb2 as pb

_TIMEOUT_MS: Final = 1_800_000


class DefinitionItem(NamedTuple):
    """What an import does with one entry of a definitions file."""

    #: What the entry declares, such as "queue", "binding" or "native queue".
    kind: str
    name: str
    #: Empty for an entry that belongs to no virtual host.
    virtual_host: str
    #: Where the entry is in the file, such as "queues[2]".
    place: str
    #: "create", "update", "unchanged", "skipped", "blocking", or "failed" if the cluster has not made the change.
    outcome: str
    #: Why the entry has this outcome, and what to do instead.
    note: str
    #: For a blocking or failed entry: "content", "permission" or "unavailable".
    cause: str


class DefinitionsReport(NamedTuple):
    """The result of `Admin.import_definitions`."""

    items: tuple[DefinitionItem, ...]
    #: False with `validate_only`, and if blocking entries have stopped the import.
    applied: bool

    @property
    def obstacles(self) -> list[DefinitionItem]:
        """The entries that block or have failed. The import is complete only if there are none."""
        return [item for item in self.items if item.outcome in ("blocking", "failed")]


class DefinitionsCalls(AdminCalls):
    """Adds definitions to `Admin`."""

    async def import_definitions(
        self,
        definitions: str | os.PathLike[str] | bytes | Mapping[str, Any],
        *,
        virtual_host: str = "",
        validate_only: bool = False,
        partial: bool = False,
        timeout_ms: int = _TIMEOUT_MS,
    ) -> DefinitionsReport:
        """Create the queues, exchanges, bindings, policies, users and topics of a definitions file, such as an export
        of RabbitMQ. Give the file's path, its content as bytes or as JSON text, or a dict. The call can be repeated.

        If an entry blocks, the call changes nothing, unless `partial` is true. **It raises no error for that: look at
        the report's `obstacles`.** `virtual_host` puts all entries into that virtual host. Raises InvalidRequestError
        for a syntax error, ValueError for more than 32 MiB, and OSError for a file that cannot be read."""
        request = pb.ImportDefinitionsRequest(
            content=await asyncio.to_thread(_content_of, definitions),
            virtual_host=virtual_host,
            validate_only=validate_only,
            partial=partial,
        )
        response = await self._call_long(request, timeout_ms)
        return DefinitionsReport(tuple(map(_item_of, response.items)), response.applied)

    async def export_definitions(self, *, virtual_host: str = "", timeout_ms: int = _TIMEOUT_MS) -> str:
        """Return the definitions that you may see, or those of one virtual host, as JSON. It has no users."""
        response = await self._call_long(pb.ExportDefinitionsRequest(virtual_host=virtual_host), timeout_ms)
        return response.content

    async def _call_long(self, request: GrpcRequest[ResponseT], timeout_ms: int) -> ResponseT:
        """Find a node within the usual time, and then give it as long as a large file needs."""
        await self._call(cluster_pb.GetClusterRequest())
        method = rpc_of(type(request))
        return await self._connection.call(method, request, timeout_ms=timeout_ms, is_repeatable=False)


def _content_of(definitions: str | os.PathLike[str] | bytes | Mapping[str, Any]) -> bytes:
    if isinstance(definitions, bytes):
        content = definitions
    elif isinstance(definitions, Mapping):
        content = json.dumps(dict(definitions)).encode()
    elif isinstance(definitions, str) and definitions.lstrip().startswith("{"):
        content = definitions.encode()  # what `export_definitions` has returned
    else:
        with open(definitions, "rb") as file:
            content = file.read(DEFINITIONS_BYTES_MAX + 1)
    if len(content) > DEFINITIONS_BYTES_MAX:
        raise ValueError(TOO_LARGE)
    return content


def _item_of(message: pb.DefinitionItem) -> DefinitionItem:
    return DefinitionItem(**{name: getattr(message, name) for name in DefinitionItem._fields})
