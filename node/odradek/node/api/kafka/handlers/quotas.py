"""Handles AlterClientQuotas and DescribeClientQuotas.

Source: KIP-546; Kafka 4.4's ClientQuotaControlManager and ClientQuotasImage.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from math import isfinite
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps, collect
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import QuotaEntity, QuotaRecord
from odradek.node.node import Node
from odradek.node.quotas.buckets import addresses_of
from odradek.node.quotas.rules import CLIENT_ID, IP, USER, QuotaTable, QuotaType
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)

_EXACT, _DEFAULT, _SPECIFIED = range(3)
_INTEGER_MAX: Final = {QuotaType.PRODUCE: 2**63, QuotaType.FETCH: 2**63, QuotaType.CONNECTION: 2**31 - 1}


async def alter(
    node: Node, context: RequestContext, request: AlterClientQuotasRequest, version: int
) -> AlterClientQuotasResponse:
    hosts = await slices.run(_new_hosts(node.image.quotas, request))
    unknown = {host for host in hosts if not await addresses_of(host)}
    return await node.controller.run(lambda image: _alter(image.quotas, request, unknown))


def _new_hosts(table: QuotaTable, request: AlterClientQuotasRequest) -> Steps[set[str]]:
    """Return the hosts to resolve: only new ones, so that the quota of a vanished host can still be removed."""
    hosts = set()
    for entry in request.entries:
        yield
        for part in entry.entity[:1]:
            if part.entity_type == IP and part.entity_name and ((IP, part.entity_name),) not in table:
                hosts.add(part.entity_name)
    return hosts


def _alter(
    table: QuotaTable, request: AlterClientQuotasRequest, unknown_hosts: Container[str]
) -> Steps[ControllerResult[AlterClientQuotasResponse]]:
    """Turn the request into quota records. Each entity succeeds or fails alone."""
    response = AlterClientQuotasResponse()
    rows: dict[QuotaEntity, QuotaRecord] = {}
    for entry in request.entries:
        yield
        parts = yield from collect(
            response.EntityData(entity_type=one.entity_type, entity_name=one.entity_name)
            for one in entry.entity
        )
        answer = response.EntryData(entity=parts, error_message=None)
        response.entries.append(answer)
        try:
            entity = _entity(entry.entity, unknown_hosts)
            if entity in rows:
                raise _invalid("the entity is in the request more than once")
            rows[entity] = _altered(entity, table.get(entity), entry.ops)
        except ControllerError as refusal:
            answer.error_code, answer.error_message = refusal.error, str(refusal)
    return ControllerResult([] if request.validate_only else list(rows.values()), response)


def _entity(
    parts: Sequence[AlterClientQuotasRequest.EntityData], unknown_hosts: Container[str]
) -> QuotaEntity:
    if not parts:
        raise _invalid(f"the entity is empty: name a {USER}, a {CLIENT_ID} or an {IP}")
    _check_types([part.entity_type for part in parts[:4]], ErrorCode.INVALID_REQUEST)
    for part in parts:
        if part.entity_name == "":
            raise _invalid(f"the {part.entity_type} is empty: use null for the default")
        if part.entity_type == IP and part.entity_name in unknown_hosts:
            raise _invalid(f"{part.entity_name!r:.300} is not a valid IP address or a resolvable host")
    return tuple(sorted((part.entity_type, part.entity_name) for part in parts))


def _check_types(types: Sequence[str], error_if_unknown: ErrorCode) -> None:
    for kind in types:
        if kind not in (USER, CLIENT_ID, IP):
            message = f"entity type {kind!r:.100} is unknown: use {USER}, {CLIENT_ID} or {IP}"
            raise ControllerError(error_if_unknown if kind else ErrorCode.INVALID_REQUEST, message)
        if types.count(kind) > 1:
            raise _invalid(f"entity type {kind} is named more than once")
    if IP in types and len(types) > 1:
        raise _invalid(f"an {IP} cannot be combined with a {USER} or a {CLIENT_ID}")


def _altered(
    entity: QuotaEntity, before: QuotaRecord | None, changes: Sequence[AlterClientQuotasRequest.OpData]
) -> QuotaRecord:
    allowed = [quota.value for quota in QuotaType if (quota is QuotaType.CONNECTION) == (entity[0][0] == IP)]
    values = {limit.name: limit.value for limit in before.limits} if before else {}
    seen = set()
    for change in changes:
        if change.key in seen:
            raise _invalid(f"{change.key!r:.100} is in the entry more than once")
        seen.add(change.key)
        if change.remove:
            values.pop(change.key, None)
        elif change.key not in allowed:
            raise _invalid(f"{change.key!r:.100} is no quota of this entity: use {', '.join(allowed)}")
        else:
            values[change.key] = _checked(QuotaType(change.key), change.value)
    return QuotaRecord(
        entity=[QuotaRecord.Part(entity_type=kind, name=name) for kind, name in entity],
        limits=[QuotaRecord.Limit(name=name, value=value) for name, value in sorted(values.items())],
    )


def _checked(quota: QuotaType, value: float) -> float:
    if not isfinite(value) or value <= 0:
        raise _invalid(f"{quota.value} is {value}: it must be a finite number greater than 0")
    if quota in _INTEGER_MAX and (value > _INTEGER_MAX[quota] or value < 1 or value % 1 > 1e-6):
        raise _invalid(f"{quota.value} is {value}: it must be a whole number up to {_INTEGER_MAX[quota]}")
    return value


def describe(
    node: Node, context: RequestContext, request: DescribeClientQuotasRequest, version: int
) -> Steps[DescribeClientQuotasResponse]:
    response = DescribeClientQuotasResponse(error_message=None)
    try:
        _check_filter(request.components)
    except ControllerError as refusal:
        response.error_code, response.error_message, response.entries = refusal.error, str(refusal), None
        return response
    entries = response.entries = []
    for row in node.image.quotas.values():
        yield
        names = dict(row.key)
        if (not request.strict or len(names) == len(request.components)) and all(
            one.entity_type in names and (one.match_type == _SPECIFIED or names[one.entity_type] == one.match)
            for one in request.components
        ):
            entity = [response.EntityData(entity_type=kind, entity_name=name) for kind, name in row.key]
            values = [response.ValueData(key=limit.name, value=limit.value) for limit in row.limits]
            entries.append(response.EntryData(entity=entity, values=values))
    return response


def _check_filter(components: Sequence[DescribeClientQuotasRequest.ComponentData]) -> None:
    _check_types([one.entity_type for one in components[:4]], ErrorCode.UNSUPPORTED_VERSION)
    for one in components:
        if one.match_type not in (_EXACT, _DEFAULT, _SPECIFIED):
            raise _invalid(f"match type {one.match_type} is unknown")
        if (one.match_type == _EXACT) != (one.match is not None):
            raise _invalid("an exact match needs a name, and other match types must have none")


def _invalid(message: str) -> ControllerError:
    return ControllerError(ErrorCode.INVALID_REQUEST, message)
