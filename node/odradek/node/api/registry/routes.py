"""The table of the registry's routes, each with its handler and the permission that it needs on its subject.

Query parameters:

* Lists take `offset` and `limit`. `/subjects` and `/schemas` also take `subjectPrefix`, `deletedOnly` and `latestOnly`.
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
from typing import Final
from urllib.parse import unquote

from odradek.node.api.registry import settings, subjects
from odradek.node.api.registry.call import RegistryCall
from odradek.node.requests.api import Operation as Op
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.proto.schemas.schema import FORMATS

Handler = Callable[[RegistryCall], Awaitable[object]]


async def _constant(value: object, call: RegistryCall) -> object:
    return value


async def _identify(call: RegistryCall) -> object:
    clusters = {"kafka-cluster": call.cluster_id, "schema-registry-cluster": "schema-registry"}
    return {"scope": {"path": [], "clusters": clusters}}


# A part in capitals is variable, and with a question mark it may be missing.
ROUTES: Final[tuple[tuple[str, str, Handler, Op], ...]] = (
    ("GET", "schemas/ids/ID", subjects.get_by_id, Op.DESCRIBE),
    ("GET", "schemas/ids/ID/schema", subjects.get_text, Op.DESCRIBE),
    ("GET", "schemas/ids/ID/subjects", subjects.list_subjects_of_id, Op.DESCRIBE),
    ("GET", "schemas/ids/ID/versions", subjects.list_versions_of_id, Op.DESCRIBE),
    ("GET", "schemas/guids/GUID", subjects.get_by_guid, Op.DESCRIBE),
    ("GET", "schemas", subjects.list_schemas, Op.DESCRIBE),
    ("GET", "schemas/types", partial(_constant, FORMATS), Op.DESCRIBE),
    ("GET", "", partial(_constant, {}), Op.DESCRIBE),
    ("GET", "contexts", partial(_constant, ["."]), Op.DESCRIBE),
    ("GET", "v1/metadata/id", _identify, Op.DESCRIBE),
    ("GET", "subjects", subjects.list_subjects, Op.DESCRIBE),
    ("POST", "subjects/SUBJECT", subjects.look_up, Op.DESCRIBE),
    ("DELETE", "subjects/SUBJECT", subjects.delete, Op.DELETE),
    ("GET", "subjects/SUBJECT/metadata", subjects.get_by_metadata, Op.DESCRIBE),
    ("GET", "subjects/SUBJECT/versions", subjects.list_versions, Op.DESCRIBE),
    ("POST", "subjects/SUBJECT/versions", subjects.register, Op.WRITE),
    ("GET", "subjects/SUBJECT/versions/VERSION", subjects.get_version, Op.DESCRIBE),
    ("DELETE", "subjects/SUBJECT/versions/VERSION", subjects.delete, Op.DELETE),
    ("GET", "subjects/SUBJECT/versions/VERSION/schema", subjects.get_text, Op.DESCRIBE),
    ("GET", "subjects/SUBJECT/versions/VERSION/referencedby", subjects.list_referrers, Op.DESCRIBE),
    ("POST", "compatibility/subjects/SUBJECT/versions/VERSION?", subjects.check_compatibility, Op.DESCRIBE),
    ("GET", "config/SUBJECT?", partial(settings.get, "config"), Op.DESCRIBE),
    ("PUT", "config/SUBJECT?", settings.put_config, Op.ALTER_CONFIGS),
    ("DELETE", "config/SUBJECT?", partial(settings.delete, "config"), Op.ALTER_CONFIGS),
    ("GET", "mode/SUBJECT?", partial(settings.get, "mode"), Op.DESCRIBE),
    ("PUT", "mode/SUBJECT?", settings.put_mode, Op.ALTER_CONFIGS),
    ("DELETE", "mode/SUBJECT?", partial(settings.delete, "mode"), Op.ALTER_CONFIGS),
)


def find_route(method: str, raw_path: str) -> tuple[Handler, Op, dict[str, str]]:
    """Return a route with the path's variable parts. The path is still encoded, as a subject may have slashes."""
    parts, others = [unquote(part) for part in raw_path.strip("/").split("/")], []
    for its_method, path, handler, operation in ROUTES:
        names = path.rstrip("?").split("/")
        if len(parts) in (len(names), len(names) - path.endswith("?")) and all(
            part if name.isupper() else name == part for name, part in zip(names, parts)
        ):
            if its_method == method.replace("HEAD", "GET"):
                return handler, operation, dict(zip(names, parts))
            others.append(its_method)
    if others:
        raise RegistryError(Code.WRONG_METHOD, f"This path takes {' and '.join(others)}")
    raise RegistryError(Code.NO_ROUTE, "The schema registry has no such path")
