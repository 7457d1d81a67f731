"""The users of a secured cluster with their passwords, and how each kind of client logs in.

The passwords are no secrets: the cluster lives for one run, in network namespaces of its own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from odradek.client.security import Security

MECHANISM: Final = "SCRAM-SHA-512"


class Login(NamedTuple):
    """A user and a password. The methods take `ca`, the certificate to trust, or "" for an unsecured cluster."""

    user: str
    password: str

    def of_librdkafka(self, ca: str) -> dict[str, str]:
        if not ca:
            return {}
        return {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": ca,
            "sasl.mechanism": MECHANISM,
            "sasl.username": self.user,
            "sasl.password": self.password,
        }

    def of_grpc(self, ca: str) -> Security:
        from odradek.client.security import Security  # a worker imports only the library of its own API

        return Security(tls_ca=ca, username=self.user, password=self.password) if ca else Security(tls=False)


# The bootstrap users, from odradek.scram.users. All are super users.
NODE: Final = Login("node", "node-password")
ADMIN: Final = Login("admin", "admin-password")
OLD_PASSWORD: Final = Login("changed", "first-password")
DELETED_USER: Final = Login("deleted", "deleted-password")
FIRST: Final = (NODE, ADMIN, OLD_PASSWORD, DELETED_USER)

# The users that are created after the cluster has started.
WORKLOAD: Final = Login("workload", "workload-password")
READER: Final = Login("reader", "reader-password")
WITHOUT_ACLS: Final = Login("stranger", "stranger-password")
LATER: Final = (WORKLOAD, READER, WITHOUT_ACLS, OLD_PASSWORD._replace(password="second-password"))

WRONG_PASSWORD: Final = ADMIN._replace(password="wrong-password")
