"""The methods of `Admin` for users, ACLs and quotas."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any

from odradek.client.connection import Method
from odradek.client.descriptions import Acl, Quota, QuotaEntity, User, enum_text, value_of
from odradek.v1 import security_service_pb2 as pb


class SecurityAdmin(ABC):
    async def list_users(self) -> AsyncIterator[User]:
        """The users that have SCRAM credentials."""
        async for page in self._pages(_method("ListUsers"), pb.ListUsersRequest()):
            for message in page.users:
                yield value_of(User, message)

    async def set_user(self, name: str, password: str) -> None:
        """Create a user, or change its password, for both SCRAM mechanisms."""
        await self._call(_method("SetUser"), pb.SetUserRequest(name=name, password=password))

    async def delete_user(self, name: str) -> None:
        """Its ACLs and quotas stay."""
        await self._call_once(_method("DeleteUser"), pb.DeleteUserRequest(name=name))

    async def list_acls(self, principal: str = "") -> AsyncIterator[Acl]:
        """All ACLs, or those that name `principal`."""
        async for page in self._pages(_method("ListAcls"), pb.ListAclsRequest(principal=principal)):
            for message in page.acls:
                yield _acl_of(message)

    async def create_acls(self, acls: Iterable[Acl]) -> None:
        await self._call(_method("CreateAcls"), pb.CreateAclsRequest(acls=map(_message_of, acls)))

    async def delete_acls(self, acls: Iterable[Acl]) -> list[Acl]:
        """Delete exactly these ACLs. Returns those that existed."""
        request = pb.DeleteAclsRequest(acls=map(_message_of, acls))
        return [_acl_of(one) for one in (await self._call_once(_method("DeleteAcls"), request)).deleted]

    async def list_quotas(self) -> AsyncIterator[Quota]:
        async for page in self._pages(_method("ListQuotas"), pb.ListQuotasRequest()):
            for message in page.quotas:
                names = {field.name: name for field, name in message.entity.ListFields()}
                yield Quota(QuotaEntity(**names), dict(message.values))

    async def update_quotas(self, entity: QuotaEntity, values: Mapping[str, float | None]) -> None:
        """Set quotas by Kafka's names, such as `producer_byte_rate`. None deletes one."""
        request = pb.UpdateQuotasRequest(
            entity=pb.QuotaEntity(**entity._asdict()),
            values={name: value for name, value in values.items() if value is not None},
            delete_names=[name for name, value in values.items() if value is None],
        )
        await self._call(_method("UpdateQuotas"), request)

    @abstractmethod
    async def _call(self, method: Method[Any, Any], request: Any) -> Any: ...

    @abstractmethod
    async def _call_once(self, method: Method[Any, Any], request: Any) -> Any: ...

    @abstractmethod
    def _pages(self, method: Method[Any, Any], request: Any) -> AsyncIterator[Any]: ...


def _method(name: str) -> Method[Any, Any]:
    return Method(f"SecurityService/{name}", getattr(pb, f"{name}Request"), getattr(pb, f"{name}Response"))


def _acl_of(message: pb.Acl) -> Acl:
    return value_of(
        Acl, message, **{name: enum_text(message, name) for name in ("operation", "resource_type")}
    )


def _message_of(acl: Acl) -> pb.Acl:
    named = acl._replace(
        operation=f"ACL_OPERATION_{acl.operation.upper()}",
        resource_type=f"ACL_RESOURCE_TYPE_{acl.resource_type.upper()}",
    )
    return pb.Acl(**named._asdict())
