"""Finds the quotas in the metadata that apply to a user, a client id or an IP address, by Kafka's precedence.

Pure functions. Source: KIP-55, KIP-612; Kafka 4.4's ClientQuotaManager."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Final

from odradek.node.metadata.tables import QuotaEntity, QuotaRecord

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"

QuotaTable = Mapping[QuotaEntity, QuotaRecord]


class QuotaType(Enum):
    """The kinds of client quotas, with their keys in AlterClientQuotas."""

    PRODUCE = "producer_byte_rate"
    FETCH = "consumer_byte_rate"
    REQUEST = "request_percentage"
    MUTATION = "controller_mutation_rate"
    CONNECTION = "connection_creation_rate"


def client_limits(
    table: QuotaTable, user: str, client_id: str
) -> Iterator[tuple[QuotaType, float, QuotaEntity]]:
    """Yields the type and limit of each quota that applies to a client, and the user and/or client id that share it."""
    levels: list[QuotaEntity] = []
    for name in user, None:
        levels += [((CLIENT_ID, one), (USER, name)) for one in (client_id, None)] + [((USER, name),)]
    levels += [((CLIENT_ID, client_id),), ((CLIENT_ID, None),)]
    return _limits(table, levels, {USER: user, CLIENT_ID: client_id})


def address_limits(
    table: QuotaTable, address: str, name: str
) -> Iterator[tuple[QuotaType, float, QuotaEntity]]:
    """Yields the connection rate quota of an IP address: its own, or else that of its host `name`, or the default."""
    return _limits(table, [((IP, one),) for one in (address, name, None)], {IP: address})


def _limits(
    table: QuotaTable, levels: Sequence[QuotaEntity], names: Mapping[str, str]
) -> Iterator[tuple[QuotaType, float, QuotaEntity]]:
    found: set[str] = set()
    for entity in levels:
        for limit in row.limits if (row := table.get(entity)) else ():
            if limit.name not in found:
                found.add(limit.name)
                yield QuotaType(limit.name), limit.value, tuple((kind, names[kind]) for kind, _ in entity)
