"""The table of the registry's routes, each with its handler and the permission that it needs on its subject.

Query parameters:

* Lists take `offset` and `limit`. `/subjects` and `/schemas` also take `subjectPrefix`, `deletedOnly` and `latestOnly`.
* `/schemas/summaries`, which is for the console, takes `search`.
* `deleted=true` includes soft-deleted versions. `others=true` adds to `/schemas` the extra ids from an import.
* `normalize=true` stores a schema's normal form instead of its text.
* `format=serialized` returns Protobuf as a descriptor in base64, and `format=resolved` inlines Avro's references.
* `defaultToGlobal=true` returns the global level or mode for a subject that has none.
* `force=true` allows the mode IMPORT although there are schemas. In that mode a registration names its `id`, `version`
  and optionally `guid`, and skips the compatibility check. A schema that does not parse is kept, with a `warning`.
* `import=true` imports one schema in any mode, and reserves the next 100,000 ids. `import=check` only finds conflicts.

Responses have the `guid` if the request has the header `Confluent-Accept-Unknown-Properties`. After error 50002 the
change may have been stored.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple
from urllib.parse import unquote

from odradek.node.api.registry import settings, subjects
from odradek.node.api.registry.call import RegistryCall
from odradek.node.requests.api import Operation as Op
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.proto.schemas.schema import FORMATS

Handler = Callable[[RegistryCall], Awaitable[object]]


class RegistryRoute(NamedTuple):
    """A part of `path` in capitals is variable, and with a question mark it may be missing.

    `operation` is needed on the subject's topic. READ stands for Describe, or else a reference to one of the subject's
    versions: the handler then shows only those. The handler checks WRITE itself, as the body may make it an import."""

    method: str
    path: str
    handler: Handler
    operation: Op

    @property
    def only_reads(self) -> bool:
        return self.operation in (Op.DESCRIBE, Op.READ)

    async def serve(self, call: RegistryCall) -> object:
        if self.operation is Op.READ:
            await call.require_any_version()
        elif self.operation is not Op.WRITE:
            call.require(self.operation, call.subject)
        return await self.handler(call)


async def _constant(value: object, call: RegistryCall) -> object:
    return value


async def _identify(call: RegistryCall) -> object:
    clusters = {"kafka-cluster": call.cluster_id, "schema-registry-cluster": "schema-registry"}
    return {"scope": {"path": [], "clusters": clusters}}


ROUTES: Final = (
    RegistryRoute("GET", "schemas/ids/ID", subjects.get_by_id, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/ids/ID/schema", subjects.get_text, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/ids/ID/subjects", subjects.list_subjects_of_id, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/ids/ID/versions", subjects.list_versions_of_id, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/guids/GUID", subjects.get_by_guid, Op.DESCRIBE),
    RegistryRoute("GET", "schemas", subjects.list_schemas, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/summaries", subjects.list_summaries, Op.DESCRIBE),
    RegistryRoute("GET", "schemas/types", partial(_constant, FORMATS), Op.DESCRIBE),
    RegistryRoute("GET", "", partial(_constant, {}), Op.DESCRIBE),
    RegistryRoute("GET", "contexts", partial(_constant, ["."]), Op.DESCRIBE),
    RegistryRoute("GET", "v1/metadata/id", _identify, Op.DESCRIBE),
    RegistryRoute("GET", "subjects", subjects.list_subjects, Op.DESCRIBE),
    RegistryRoute("POST", "subjects/SUBJECT", subjects.look_up, Op.READ),
    RegistryRoute("DELETE", "subjects/SUBJECT", subjects.delete, Op.DELETE),
    RegistryRoute("GET", "subjects/SUBJECT/metadata", subjects.get_by_metadata, Op.DESCRIBE),
    RegistryRoute("GET", "subjects/SUBJECT/versions", subjects.list_versions, Op.READ),
    RegistryRoute("POST", "subjects/SUBJECT/versions", subjects.register, Op.WRITE),
    RegistryRoute("GET", "subjects/SUBJECT/versions/VERSION", subjects.get_version, Op.READ),
    RegistryRoute("DELETE", "subjects/SUBJECT/versions/VERSION", subjects.delete, Op.DELETE),
    RegistryRoute("GET", "subjects/SUBJECT/versions/VERSION/schema", subjects.get_text, Op.READ),
    RegistryRoute(
        "GET", "subjects/SUBJECT/versions/VERSION/referencedby", subjects.list_referrers, Op.DESCRIBE
    ),
    RegistryRoute(
        "POST", "compatibility/subjects/SUBJECT/versions/VERSION?", subjects.check_compatibility, Op.DESCRIBE
    ),
    RegistryRoute("GET", "config/SUBJECT?", partial(settings.get, "config"), Op.READ),
    RegistryRoute("PUT", "config/SUBJECT?", settings.put_config, Op.ALTER_CONFIGS),
    RegistryRoute("DELETE", "config/SUBJECT?", partial(settings.delete, "config"), Op.ALTER_CONFIGS),
    RegistryRoute("GET", "mode/SUBJECT?", partial(settings.get, "mode"), Op.DESCRIBE),
    RegistryRoute("PUT", "mode/SUBJECT?", settings.put_mode, Op.ALTER_CONFIGS),
    RegistryRoute("DELETE", "mode/SUBJECT?", partial(settings.delete, "mode"), Op.ALTER_CONFIGS),
)


def find_route(method: str, raw_path: str) -> tuple[RegistryRoute, dict[str, str]]:
    """Return a route with the path's variable parts. The path is still encoded, as a subject may have slashes."""
    parts, others = [unquote(part) for part in raw_path.strip("/").split("/")], []
    for route in ROUTES:
        names = route.path.rstrip("?").split("/")
        if len(parts) in (len(names), len(names) - route.path.endswith("?")) and all(
            part if name.isupper() else name == part for name, part in zip(names, parts)
        ):
            if route.method == method.replace("HEAD", "GET"):
                return route, dict(zip(names, parts))
            others.append(route.method)
    if others:
        raise RegistryError(Code.WRONG_METHOD, f"This path takes {' and '.join(others)}")
    raise RegistryError(Code.NO_ROUTE, "The schema registry has no such path")
