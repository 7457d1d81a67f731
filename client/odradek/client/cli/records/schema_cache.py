"""Reads the schemas that `consume --decode` and `produce --encode` need from the registry."""

from __future__ import annotations

import argparse
from contextlib import suppress
from typing import Any
from uuid import UUID

from odradek.client.cli.connecting.registry import open_registry
from odradek.client.errors import NodeUnavailableError
from odradek.client.schemas.registry import RegistryClient, path_of
from odradek.proto.schemas.schema import Schema, SchemaError


class SchemaCache:
    """Connects to the registry when it is first needed, and keeps the schemas that it has read."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._registry: RegistryClient | None = None
        self._schemas: dict[int, Schema] = {}
        self.guids: dict[int, str] = {}
        """The GUIDs of the schemas that have been read, if the registry has any."""

    def close(self) -> None:
        if self._registry:
            self._registry.close()

    async def get(self, path: str) -> Any:
        """Return the registry's answer, or {}. A miss is not cached, because an import may yet bring the schema."""
        if self._registry:
            with suppress(NodeUnavailableError):  # another node may answer
                return await self._registry.get(path, {})
            self._registry.close()
        self._registry = await open_registry(self._options)
        await self._registry.get("/schemas/types")  # a wrong URL answers 404 to everything
        return await self._registry.get(path, {})

    async def schema(self, schema_id: int) -> Schema | None:
        is_new = schema_id not in self._schemas and schema_id < 1 << 31
        if is_new and (found := await self.get(f"/schemas/ids/{schema_id}")):
            own = {one["name"]: one for one in found.get("references") or ()}
            references = tuple(await self._references(found, own))
            self._schemas[schema_id] = Schema(found.get("schemaType", "AVRO"), found["schema"], references)
            if "guid" in found:
                self.guids[schema_id] = found["guid"]
        return self._schemas.get(schema_id)

    async def id_of_guid(self, guid: UUID) -> int | None:
        found = await self.get(f"/schemas/guids/{guid}")
        return int(found["id"]) if found.get("id") else None

    async def _references(self, schema: Any, chosen: dict[str, Any]) -> list[tuple[str, str]]:
        """Return the name and text of all that a schema refers to, each after those that it needs itself.

        `chosen` has the version that holds for a name, as in a node, or None once that name is read."""
        found = []
        for given in schema.get("references") or ():
            if one := chosen.get(given["name"], given):
                chosen[one["name"]] = None
                path = path_of("subjects", one["subject"], "versions", one["version"])
                if not (other := await self.get(f"{path}?deleted=true")):
                    raise SchemaError(f"the registry lacks its reference {one['name']}")
                found += [*await self._references(other, chosen), (one["name"], other["schema"])]
        return found
