"""One request to the registry: its parameters, the state that answers it, and what its client may do."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypeVar

from starlette.requests import Request

from odradek.common.slices import run
from odradek.node.api.registry.bodies import NAME_LENGTH_MAX
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.permissions import ReferencePermissions, topic_of
from odradek.node.schemas.state import GLOBAL, LATEST, RegistryState, SubjectVersion
from odradek.node.schemas.topic import Decide
from odradek.proto.schemas.schema import SchemaError

_API: Final = "SchemaRegistry"
T = TypeVar("T")


class RegistryCall:
    """A request whose path has the variable parts `named`. The constructor and the methods raise RegistryError."""

    def __init__(self, node: Node, context: RequestContext, request: Request, named: dict[str, str]) -> None:
        self._access, self._context = node.access, context
        self.registry, self.request, self.query, self.body = node.schemas, request, request.query_params, b""
        self._state: RegistryState | None = None
        self._is_from_memory = False
        self._referenced: dict[str, set[int]] = {}
        """The results of `referenced` for `_state`."""
        self.subject = subject = re.sub(r"^:\.:(?=.)", "", named.get("SUBJECT", GLOBAL))  # default context
        if len(subject) > NAME_LENGTH_MAX or re.search(r"^:\.|[\x00-\x1f\x7f-\x9f]", subject):
            message = (
                f"A subject has at most {NAME_LENGTH_MAX} characters, no control characters and no context"
            )
            raise RegistryError(Code.INVALID_SUBJECT, message)
        self.cluster_id, self.import_style = node.image.cluster_id, self.query.get("import", "").lower()
        if self.import_style not in ("", "true", "check" if request.method == "POST" else ""):
            raise RegistryError(
                Code.BAD_REQUEST, "The parameter import is true, or for a new version also check"
            )
        if self.import_style:
            self.require(Operation.ALTER, GLOBAL)
        self.id = _number("id", named.get("ID", "0"), Code.NO_SCHEMA)
        self.guid, text = named.get("GUID", "").lower(), named.get("VERSION", "").strip().lower()
        self.version = int(text) if re.fullmatch("[0-9]{1,10}", text) else LATEST * (text in ("latest", "-1"))
        if "VERSION" in named and not 0 < abs(self.version) < 2**31:
            message = f"The specified version {text[:100]!r} is not a valid version id"
            raise RegistryError(Code.INVALID_VERSION, f'{message}: give 1 to 2^31-1, or "latest"')

    def flag(self, *names: str) -> bool:
        return any(self.query.get(name, "").lower() == "true" for name in names)

    def page(self, items: Iterable[T]) -> list[T]:
        offset, limit = (
            _number(name, self.query.get(name) or "-1", Code.BAD_REQUEST) for name in ("offset", "limit")
        )
        return list(items)[max(offset, 0) :][: limit if limit > 0 else None]

    # -- the state

    async def answer(self, handler: Callable[[RegistryCall], Awaitable[object]]) -> object:
        """Run a handler. A refusal never comes from memory, which may lack what the client asks for."""
        try:
            result = await handler(self)
        except (RegistryError, SchemaError):
            if not self._is_from_memory:
                raise
            await self.current_state()
            result = await handler(self)
        if self._is_from_memory:
            self.registry.counts.answers_from_memory += 1
        return result

    async def state(self, is_urgent: bool = False) -> RegistryState:
        """Return the current state, or this node's memory if the topic's leader does not answer soon."""
        if self._state is None:
            self._is_from_memory = not await self.registry.topic.try_to_read(is_urgent)
            self._state = self.registry.topic.state
        return self._state

    async def current_state(self) -> RegistryState:
        if self._state is None or self._is_from_memory:
            self._is_from_memory = False
            self._referenced.clear()
            self._state = await self.registry.topic.read()
        return self._state

    async def change(self, decide: Decide[T]) -> T:
        self._is_from_memory = False
        result = await self.registry.topic.change(self.subject, decide)
        request = self.request
        asked = {"method": request.method, "path": request.scope["path"], "query": str(self.query)[:200]}
        self._access.audit.change(self._context, _API, asked | {"result": result}, [])
        return result

    # -- permissions

    def may(self, operation: Operation, subject: str) -> bool:
        return self._access.allows(self._context, operation, Resource.TOPIC, topic_of(subject))

    def may_see(self, subject: str) -> bool:
        """Whether the client may read all versions of a subject."""
        return self.may(Operation.DESCRIBE, subject)

    async def referenced(self, subject: str) -> set[int]:
        """Return the subject's versions that the schemas of the client's topics refer to."""
        if subject not in self._referenced:
            permissions = ReferencePermissions(self._access, self._context)
            self._referenced[subject] = await run(permissions.referenced(await self.state(), subject))
        return self._referenced[subject]

    async def may_read(self, one: SubjectVersion) -> bool:
        return self.may_see(one.subject) or one.version in await self.referenced(one.subject)

    async def require_any_version(self) -> None:
        """Check that the client may read the request's subject, or at least one of its versions."""
        if not self.subject or self.may_see(self.subject) or not await self.referenced(self.subject):
            self.require(Operation.DESCRIBE, self.subject)

    async def require_version(self, subject: str, number: int) -> int:
        """Check that the client may read a version, and return the number to use. A denial hides whether it exists."""
        if not self.may_see(subject):
            referenced = await self.referenced(subject)
            state = await self.state()
            if number == LATEST and state.is_live(subject):
                number = state.version(subject, LATEST).version  # a later one would not be permitted
            if number in referenced:
                return number
        self.require(Operation.DESCRIBE, subject)
        return number

    def require(self, operation: Operation, subject: str) -> None:
        """Check the ACLs of the subject's topic. Everybody may read what is global, and a change of it needs Alter."""
        if subject:
            topic = topic_of(subject)
            if denial := self._access.refusal(self._context, _API, operation, Resource.TOPIC, topic):
                raise RegistryError(Code.DENIED, f"{denial.message}: '{topic}', for the subject '{subject}'")
        elif operation is not Operation.DESCRIBE and (
            denial := self._access.refusal(self._context, _API, Operation.ALTER, Resource.CLUSTER)
        ):
            raise RegistryError(Code.DENIED, denial.message)


def _number(name: str, text: str, code: Code) -> int:
    if not re.fullmatch("-?[0-9]{1,18}", text):
        raise RegistryError(code, f"The {name} {text[:100]!r} is not a number")
    return int(text)
