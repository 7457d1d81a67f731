"""Says which topic's ACLs apply to a subject, and which other versions a client may read through references.

A client may read every version that a schema of its topics refers to, directly or not. A soft-deleted schema counts,
because records still name it. The permission covers that version only, and not the others of its subject.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.schemas.state import RegistryState, SubjectVersion
from odradek.node.security.authorization.access import Access

_CLIENTS_MAX: Final = 256
_TOPIC_AND_RECORD: Final = re.compile(r"(?P<topic>.+)-(\w+\.)*[A-Z]\w*")
"""A subject of TopicRecordNameStrategy. The capital tells a type's name from the end of a topic's or a file's."""

Referenced = dict[str, set[int]]
"""The numbers of versions, by subject."""


def topic_of(subject: str) -> str:
    """Return the name under which the ACLs for topics apply to a subject. It need not be valid for a topic."""
    topic, _, suffix = subject.rpartition("-")
    return topic if topic and suffix in ("key", "value") else subject


class _Basis(NamedTuple):
    """What the results were computed from."""

    image: MetadataImage
    state: RegistryState
    change_count: int

    def is_same(self, other: _Basis) -> bool:
        is_same_state = self.state is other.state and self.change_count == other.change_count
        return is_same_state and self.image is other.image


class ReferencePermissions:
    """Finds the versions that clients may read through references, and keeps them until schemas or metadata change."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._basis: _Basis | None = None
        self._by_client: dict[tuple[str, str], Referenced] = {}

    def referenced(self, context: RequestContext, state: RegistryState) -> Steps[Referenced]:
        basis = _Basis(self._access.image(), state, len(state.tokens))
        if self._basis is None or not self._basis.is_same(basis) or len(self._by_client) >= _CLIENTS_MAX:
            self._basis = basis
            self._by_client = {}
        by_client = (
            self._by_client
        )  # a result that is outdated when it is complete must not reach the next basis
        client = (context.principal, context.client_host)
        if client not in by_client:
            own = yield from self._own_versions(context, state)
            by_client[client] = yield from _referenced_by(own, state)
        return by_client[client]

    def _own_versions(self, context: RequestContext, state: RegistryState) -> Steps[list[SubjectVersion]]:
        own: list[SubjectVersion] = []
        for subject in list(state.subjects):
            if self._is_own(context, subject):
                own += state.subjects[subject].values()
            yield
        return own

    def _is_own(self, context: RequestContext, subject: str) -> bool:
        if self._may_describe(context, topic_of(subject)):
            return True
        named = _TOPIC_AND_RECORD.fullmatch(subject)
        if named is None or self._access.image().topic(subject) is not None:
            return False
        return self._may_describe(context, named["topic"])

    def _may_describe(self, context: RequestContext, topic: str) -> bool:
        return self._access.allows(context, Operation.DESCRIBE, Resource.TOPIC, topic)


def _referenced_by(versions: list[SubjectVersion], state: RegistryState) -> Steps[Referenced]:
    found: Referenced = {}
    ids = []
    for one in versions:
        ids += [one.id, *one.other_ids]
        yield
    while ids:
        content = state.schemas.get(ids.pop())  # it may have been deleted meanwhile
        for reference in content.references if content else ():
            numbers = found.setdefault(reference.subject, set())
            target = state.subjects[reference.subject].get(reference.version)
            if target is not None and target.version not in numbers:
                numbers.add(target.version)
                ids.append(target.id)
        yield
    return found
