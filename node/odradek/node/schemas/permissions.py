"""Says which topic's ACLs apply to a subject, and which other versions a client may read through references.

A client may read every version that a schema of its topics refers to, directly or not. A soft-deleted schema counts,
because records still name it. The permission covers that version only, and not the others of its subject.

Write on a topic does not let a producer create the subject of an import. Such names are shared, so the first team to
register one would decide its content for all others. An ACL on the import's path names its owner instead.
"""

from __future__ import annotations

import re
from typing import Final

from odradek.common.slices import Steps
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.schemas.state import RegistryState, SubjectVersion
from odradek.node.security.authorization.access import Access

_TOPIC_AND_RECORD: Final = re.compile(r"(?P<topic>.+)-(\w+\.)*[A-Z]\w*")
"""A subject of TopicRecordNameStrategy. The capital tells a type's name from the end of a topic's or a file's."""


def topic_of(subject: str) -> str:
    """Return the name under which the ACLs for topics apply to a subject. It need not be valid for a topic."""
    topic, _, suffix = subject.rpartition("-")
    return topic if topic and suffix in ("key", "value") else subject


class ReferencePermissions:
    """Finds the versions that one client may read through references.

    It goes from a version to the schemas that refer to it, so the rest of the registry costs nothing."""

    def __init__(self, access: Access, context: RequestContext) -> None:
        self._access = access
        self._context = context

    def referenced(self, state: RegistryState, subject: str) -> Steps[set[int]]:
        """Return the numbers of the subject's versions that the schemas of the client's topics refer to."""
        numbers = set()
        for one in state.versions(subject, deleted=True):
            if (yield from self._is_referenced(state, one)):
                numbers.add(one.version)
            yield
        return numbers

    def _is_referenced(self, state: RegistryState, target: SubjectVersion) -> Steps[bool]:
        seen = {target}
        waiting = [target]
        while waiting:
            for schema_id in state.referring_ids(waiting.pop()):
                for user in state.uses(schema_id, deleted=True):
                    if self._is_own(user.subject):
                        return True
                    if user.id == schema_id and user not in seen:  # no reference means one of `other_ids`
                        seen.add(user)
                        waiting.append(user)
                    yield
        return False

    def _is_own(self, subject: str) -> bool:
        if self._may_describe(topic_of(subject)):
            return True
        named = _TOPIC_AND_RECORD.fullmatch(subject)
        if named is None or self._access.image().topic(subject) is not None:
            return False
        return self._may_describe(named["topic"])

    def _may_describe(self, topic: str) -> bool:
        return self._access.allows(self._context, Operation.DESCRIBE, Resource.TOPIC, topic)
