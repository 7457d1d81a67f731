"""The handlers for subjects, versions and ids. Each returns the JSON of its response, or a schema's bare text."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import Any, Final

from odradek.common.slices import Steps, collect, in_order, run
from odradek.node.api.registry.bodies import SchemaRequest, parse_schema
from odradek.node.api.registry.call import RegistryCall
from odradek.node.requests.api import Operation
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.permissions import topic_of
from odradek.node.schemas.registry import SchemaCandidate
from odradek.node.schemas.state import GLOBAL, LATEST, Change, RegistryState, SubjectVersion

SMALL_BODY_BYTES: Final = 128 * 1024
"""JSON up to this size is parsed on the event loop."""
_SUMMARIES_MAX: Final = 1000


def _takes_more(call: RegistryCall) -> bool:
    """Whether to tell the client GUIDs. Java's clients up to 6.1 fail on a field that they do not know.

    That of 8.0 does not ask, and makes up a GUID if it gets none. Only its runtime hints at it."""
    headers = call.request.headers
    may_be_8 = not call.id and re.match("Java/(1[7-9]|[2-9][0-9])", headers.get("user-agent", ""))
    if call.request.method == "POST" and "normalize" not in call.query:  # 8.0 always sends it
        may_be_8 = False
    return bool(may_be_8) or any(name.startswith("confluent-accept-") for name in headers)


async def _content(call: RegistryCall, state: RegistryState, schema_id: int) -> dict[str, Any]:
    content = state.content(schema_id)
    fields = {
        "guid": _takes_more(call) and state.guids.get(schema_id, [""])[-1],
        "schemaType": content.format != "AVRO" and content.format,
        "references": [one._asdict() for one in content.references],
        "metadata": content.metadata and json.loads(content.metadata),
        "schema": await call.registry.text(state, content, call.query.get("format", "")),
        "maxId": call.flag("fetchMaxId") and max(state.schemas, default=0),
    }
    return {name: value for name, value in fields.items() if value}


async def _described(call: RegistryCall, state: RegistryState, one: SubjectVersion) -> dict[str, Any]:
    fields = {"subject": one.subject, "version": one.version, "id": one.id}
    return fields | await _content(call, state, one.id) | ({"deleted": True} if one.is_deleted else {})


async def _sent(call: RegistryCall) -> SchemaRequest:
    """Parse the request's body, and check that its author may read what the schema refers to."""
    if len(call.body) <= SMALL_BODY_BYTES:
        sent = parse_schema(call.body)
    else:
        sent = await call.registry.worker.run(parse_schema, call.body)
    references = [
        one._replace(version=await call.require_version(one.subject, one.version))
        for one in sent.content.references
    ]
    return sent._replace(content=sent.content._replace(references=tuple(references)))


def _candidate(call: RegistryCall, sent: SchemaRequest) -> SchemaCandidate:
    return SchemaCandidate(call.registry.worker, call.subject, sent.content, call.flag("normalize"))


def _only_deleted(call: RegistryCall) -> bool:
    return call.flag("deletedOnly", "deleted_only")  # Python's client sends the second


def _listed(call: RegistryCall, state: RegistryState) -> Iterator[list[SubjectVersion]]:
    """Yield for each subject the versions that a list shows of it."""
    prefix = call.query.get("subjectPrefix", "").removeprefix(":*:").removeprefix(":.:")
    only_deleted, deleted, first = _only_deleted(call), call.flag("deleted"), -call.flag("latestOnly")
    for name in sorted(state.subjects):
        is_shown = (
            name.startswith(prefix) and call.may_see(name) and not (only_deleted and state.versions(name))
        )
        yield state.versions(name, deleted or only_deleted)[first:] if is_shown else []


async def list_subjects(call: RegistryCall) -> object:
    listed = await run(collect(_listed(call, await call.state())))
    return call.page(versions[0].subject for versions in listed if versions)


async def _with_others(call: RegistryCall, state: RegistryState, one: SubjectVersion) -> dict[str, Any]:
    """Describe a version under each of its ids and GUIDs, oldest first. Clients expect one, but an import needs all."""
    first, *others = [
        await _described(call, state, one._replace(id=its)) | ({"guid": guid} if guid else {})
        for its in (one.id, *one.other_ids)
        for guid in state.guids.get(its, [""])
    ]
    return first | ({"others": others} if others else {})


async def list_schemas(call: RegistryCall) -> object:
    # An import asks for `others`, and must miss nothing.
    state = await (call.current_state() if call.flag("others") else call.state())
    found = []
    describe = _with_others if call.flag("others") else _described
    for one in call.page(chain.from_iterable(await run(collect(_listed(call, state))))):
        if one.id in state.schemas:
            found.append(await describe(call, state, one))
        await asyncio.sleep(0)
    return found


async def list_summaries(call: RegistryCall) -> object:
    """Return a page of the subjects whose names contain `search`, without their schemas, and the number of all."""
    state = await call.state()
    names = await run(_matching(call, state))
    rows = await run(collect(_summaries(state, call.page(names)[:_SUMMARIES_MAX])))
    return {"total": len(names), "subjects": rows}


def _matching(call: RegistryCall, state: RegistryState) -> Steps[list[str]]:
    wanted = call.query.get("search", "").lower()
    names = []
    for name in list(state.subjects):
        if wanted in name.lower() and state.is_live(name) and call.may_see(name):
            names.append(name)
        yield
    return (yield from in_order(names))


def _summaries(state: RegistryState, names: list[str]) -> Iterator[dict[str, Any]]:
    for name in filter(state.is_live, names):  # one may have been deleted meanwhile
        latest = state.version(name, LATEST)
        kind = state.content(latest.id).format
        yield {"subject": name, "version": latest.version, "id": latest.id, "schemaType": kind}


async def list_versions(call: RegistryCall) -> object:
    state = await call.state()
    only_deleted = _only_deleted(call)
    deleted = only_deleted or call.flag("deleted")
    state.version(call.subject, LATEST, deleted)
    numbers = [
        one.version for one in state.versions(call.subject, deleted) if one.is_deleted or not only_deleted
    ]
    if not call.may_see(call.subject):
        numbers = sorted((await call.referenced(call.subject)).intersection(numbers))
    return call.page(numbers)


async def get_version(call: RegistryCall) -> dict[str, Any]:
    state = await call.state()
    number = call.version
    if not call.may_see(call.subject):
        if number == LATEST:  # Java's Protobuf serializer asks for that of each import
            live = (one.version for one in state.versions(call.subject))
            number = max((await call.referenced(call.subject)).intersection(live), default=LATEST)
        number = await call.require_version(call.subject, number)
    return await _described(call, state, state.version(call.subject, number, call.flag("deleted")))


async def get_by_metadata(call: RegistryCall) -> object:
    state = await call.state()
    wanted = set(zip(call.query.getlist("key"), call.query.getlist("value")))
    state.version(call.subject, LATEST, call.flag("deleted"))
    for one in reversed(state.versions(call.subject, call.flag("deleted"))):
        if wanted <= json.loads(state.schemas[one.id].metadata or "{}").get("properties", {}).items():
            return await _described(call, state, one)
    raise RegistryError(Code.NO_SCHEMA, "Schema not found")


async def get_by_id(call: RegistryCall) -> dict[str, Any]:
    return await _content(call, await call.state(is_urgent=True), call.id)


async def get_by_guid(call: RegistryCall) -> object:
    state = await call.state(is_urgent=True)
    if not (schema_id := state.id_of_guid(call.guid)):
        raise RegistryError(Code.NO_SCHEMA, "Schema not found")
    return await _content(call, state, schema_id) | {"id": schema_id, "guid": call.guid}


async def get_text(call: RegistryCall) -> object:
    return (await (get_version if call.version else get_by_id)(call))["schema"]


async def list_referrers(call: RegistryCall) -> object:
    state = await call.state()
    target = state.version(call.subject, call.version, deleted=True)
    return call.page(dict.fromkeys(one.id for one in state.referrers(target)))


async def _uses(call: RegistryCall) -> list[SubjectVersion]:
    state = await call.state()
    state.content(call.id)
    return [one for one in state.uses(call.id, call.flag("deleted")) if await call.may_read(one)]


async def list_versions_of_id(call: RegistryCall) -> object:
    return call.page({"subject": one.subject, "version": one.version} for one in await _uses(call))


async def list_subjects_of_id(call: RegistryCall) -> object:
    return call.page(dict.fromkeys(one.subject for one in await _uses(call)))


async def _readable(call: RegistryCall) -> set[int] | None:
    """Return the numbers of the subject's versions that the client may read, or None if it may read all."""
    return None if call.may_see(call.subject) else await call.referenced(call.subject)


async def look_up(call: RegistryCall) -> object:
    candidate = _candidate(call, await _sent(call))
    state = await call.state()
    state.version(call.subject, LATEST, call.flag("deleted"))
    readable = await _readable(call)
    found = await candidate.look_up(state, call.flag("deleted"), readable)
    found = found or await candidate.look_up_alike(state, call.flag("deleted"), readable)
    if found is None:
        # A 404 would tell what the hidden versions are not.
        call.require(Operation.DESCRIBE, call.subject)
        raise RegistryError(Code.NO_SCHEMA, "Schema not found")
    # A serializer would go on to find such a referrer, and write records that do not fit its id.
    if state.is_shadowed(found) and state.referrers(found, deleted=True):
        why = f"references to version {found.version} of subject '{found.subject}' mean another schema"
        raise RegistryError(Code.NO_SCHEMA, f"Schema not found: register it again, because {why}")
    return await _described(call, state, found)


async def check_compatibility(call: RegistryCall) -> object:
    candidate = _candidate(call, await _sent(call))
    state = await call.current_state()
    versions = state.versions(call.subject)
    if call.version > 0 and not versions:
        raise RegistryError(Code.NO_VERSION, f"Version {call.version} not found.")
    if call.version and versions:  # anything may be the first version
        versions = [state.version(call.subject, call.version)]
    messages = await candidate.conflicts(state, versions)
    return {"is_compatible": not messages} | ({"messages": messages} if call.flag("verbose") else {})


async def _registered(call: RegistryCall, candidate: SchemaCandidate, sent: SchemaRequest) -> SubjectVersion:
    """Return the version that has the schema, which is added if there is none."""
    # A serializer registers each import before it refers to it. Whoever may read that version needs no more.
    is_shared = topic_of(call.subject) == call.subject
    is_guest = is_shared and not call.may(Operation.WRITE, call.subject)
    may_reuse = is_guest and (call.may_see(call.subject) or await call.referenced(call.subject))
    if not may_reuse:
        call.require(Operation.WRITE, call.subject)
    readable = await _readable(call) if may_reuse else None
    known = await candidate.known(sent.version, await call.state(), readable)
    if may_reuse and known is None:
        call.require(Operation.WRITE, call.subject)
    return known or await call.change(partial(candidate.registration, sent.version, sent.inherits_metadata))


async def register(call: RegistryCall) -> object:
    sent = await _sent(call)
    candidate = _candidate(call, sent)
    if sent.id:
        call.require(Operation.ALTER, GLOBAL)
        added = await call.change(
            partial(candidate.importing, sent.id, sent.version, sent.guid, call.import_style)
        )
    elif call.import_style:
        raise RegistryError(Code.NOT_PERMITTED, "An import needs an id")
    else:
        added = await _registered(call, candidate, sent)
    if _takes_more(call) and not call.import_style and "warning" not in candidate.notes:
        answer = await _described(call, call.registry.topic.state, added)
        if answer.get("schemaType") == "PROTOBUF":
            # Python's client would cache the text where its deserializer needs a descriptor.
            del answer["schema"]
        return answer
    return {"id": added.id} | {name: value for name, value in candidate.notes.items() if value}


async def delete(call: RegistryCall) -> object:
    async def decide(state: RegistryState) -> tuple[Change, list[int]]:
        return state.deletion(call.subject, call.version, call.flag("permanent"), bool(call.import_style))

    numbers = await call.change(decide)
    return numbers[0] if call.version else numbers
