"""The methods of `Admin` that manage access keys."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from odradek.client.connection.admin_calls import AdminCalls
from odradek.client.runtime.lazy import LazyModule
from odradek.client.topic_descriptions import value_of

if TYPE_CHECKING:
    from odradek.client import descriptions
    from odradek.client.descriptions import AccessKey
    from odradek.v1 import security_service_pb2 as pb
else:
    descriptions = LazyModule("odradek.client.descriptions")
    pb = LazyModule("odradek.v1.security_service_pb2")


class AccessKeyCalls(AdminCalls):
    """Creates, lists and deletes the keys with which clients of SQS and SNS log in."""

    async def create_access_key(self, user: str = "") -> tuple[AccessKey, str]:
        """Create a key for AWS's SDKs, and return it with its secret, which no other call returns.

        The key has the permissions of `user`, by default yours. It is valid until it or its user is deleted."""
        response = await self._call_once(pb.CreateAccessKeyRequest(user=user))
        return value_of(descriptions.AccessKey, response.key), response.secret

    async def list_access_keys(self, user: str = "") -> AsyncIterator[AccessKey]:
        """Yield the access keys of a user, or by default all that you have permission to see."""
        async for page in self._pages(pb.ListAccessKeysRequest(user=user)):
            for message in page.keys:
                yield value_of(descriptions.AccessKey, message)

    async def delete_access_key(self, key_id: str) -> None:
        """Revoke an access key. Long polls that it has begun end too."""
        await self._call_once(pb.DeleteAccessKeyRequest(key_id=key_id))
