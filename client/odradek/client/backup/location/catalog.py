"""Finds the backups of a location, also if the store's listing leaves some out.

    catalog.json   the ids of all backups, the cluster that owns the location, and the files that are known as damaged

Object stores and their proxies sometimes list too few files, so no deletion may rest on a listing. The holder of the
lock writes the catalog *before* each manifest. So every backup of this release is in the catalog, and one that a
listing lacks is looked up by its name. The catalog alone would not do: people delete manifests by hand, and releases
before 0.6.0 write none. A restore needs no catalog, and the next backup replaces one that is lost.

The catalog is written in order, as an older one that arrived late would lack the backups that were made meanwhile.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, Final

from odradek.client.backup.location.identity import ClusterIdentity
from odradek.client.filling.calls import for_each
from odradek.common.object_store.store import ObjectStore, StoreUnavailableError
from odradek.v1.backup_service_pb2 import ClusterSnapshot

CATALOG: Final = "catalog.json"
_READS_MAX: Final = 2
"""A proxy may garble one response."""
_MANIFEST: Final = re.compile(r"backups/(\d{8}-\d{6})\.backup")


def manifest_name(backup_id: str) -> str:
    return f"backups/{backup_id}.backup"


@dataclass(frozen=True, slots=True, kw_only=True)
class Catalog:
    """What the last holder of the lock knew of a location."""

    owner: ClusterIdentity
    last_id: str
    """The id of the owner's last backup, which may have failed."""
    take_over_id: str = ""
    """The id of the last backup that was made with `--take-over`."""
    backup_ids: frozenset[str] = frozenset()
    announced: Mapping[str, float] = field(default_factory=dict)
    """The backups whose manifests may be on their way, each with the Unix time until which they may."""
    damaged: frozenset[str] = frozenset()

    def is_foreign(self, backup_id: str, snapshot: ClusterSnapshot) -> bool:
        """Whether another cluster has made a backup since the owner's last, as a release before 0.6.0 may."""
        return backup_id > self.last_id and bool(snapshot.cluster_id) and not self.owner.matches(snapshot)

    def encode(self) -> bytes:
        content = {
            "cluster_id": self.owner.cluster_id,
            "cluster_marks": sorted(self.owner.marks),
            "last_id": self.last_id,
            "take_over_id": self.take_over_id,
            "backup_ids": sorted(self.backup_ids),
            "announced": dict(self.announced),
            "damaged": sorted(self.damaged),
        }
        return json.dumps({"sha256": _checksum(content), "catalog": content}).encode()

    @classmethod
    def decode(cls, data: bytes) -> Catalog | None:
        """Return None if the file is damaged. The fields of later releases are ignored."""
        try:
            stored = json.loads(data)
            content = stored["catalog"]
            if stored["sha256"] != _checksum(content):
                return None
        except (ValueError, KeyError, TypeError):
            return None
        return cls(
            owner=ClusterIdentity(content["cluster_id"], frozenset(content["cluster_marks"])),
            last_id=content["last_id"],
            take_over_id=content["take_over_id"],
            backup_ids=frozenset(content["backup_ids"]),
            announced=content["announced"],
            damaged=frozenset(content["damaged"]),
        )


def _checksum(content: Any) -> str:
    return sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


async def read_catalog(store: ObjectStore) -> Catalog | None:
    """Return None if the catalog is missing, damaged or unreadable. Raises StoreUnavailableError."""
    for _ in range(_READS_MAX):
        try:
            if catalog := Catalog.decode(await asyncio.to_thread(store.read, CATALOG)):
                return catalog
        except FileNotFoundError:
            return None
        except StoreUnavailableError:
            raise
        except OSError:  # if the whole location is unreadable, the listing says so
            continue
    return None


@dataclass(frozen=True, slots=True)
class FoundBackups:
    """The backups of a location at one moment."""

    catalog: Catalog | None
    manifests: dict[str, int]
    """The size of each backup's manifest, by id."""
    listed_names: set[str]
    """All files that were listed in the folder `backups`."""
    unlisted_ids: set[str]
    """The backups that a listing lacked. Without the lock, they may just be new."""


async def find_backups(
    store: ObjectStore, *, remembered: Iterable[str] = (), deleted: Iterable[str] = ()
) -> FoundBackups:
    """List the backups, and look up the others that the catalog names or that are `remembered`. Raises OSError.

    The `deleted` ones are not looked up again."""
    catalog = await read_catalog(store)
    files = await asyncio.to_thread(store.sizes, "backups")
    manifests = manifests_in(files)
    expected = set(remembered)
    unlisted: set[str] = set()
    if catalog is None:  # only another listing can show that this one is short
        again = await asyncio.to_thread(store.sizes, "backups")
        unlisted = manifests.keys() ^ manifests_in(again).keys()
        files |= again
        manifests = manifests_in(files)
    else:
        expected |= catalog.backup_ids.difference(deleted)
        expected |= catalog.announced.keys()
    found = manifests_in(await look_up(store, map(manifest_name, expected - manifests.keys())))
    return FoundBackups(catalog, manifests | found, set(files), unlisted | found.keys())


def manifests_in(files: Mapping[str, int]) -> dict[str, int]:
    """Return the sizes of the manifests among some files, by id."""
    return {found[1]: files[found[0]] for found in map(_MANIFEST.fullmatch, files) if found}


async def look_up(store: ObjectStore, names: Iterable[str]) -> dict[str, int]:
    """Return the sizes of those of the named files that exist. Raises OSError."""
    sizes = {}

    async def ask(name: str) -> None:
        with suppress(FileNotFoundError):
            sizes[name] = await asyncio.to_thread(store.size, name)

    if wanted := sorted(names):
        await for_each(wanted, ask)
    return sizes
