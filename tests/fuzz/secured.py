"""Targets with SASL, an authorizer, delegation tokens and quotas."""

from __future__ import annotations

import json
from base64 import b64encode, urlsafe_b64encode
from contextlib import suppress
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.fuzz.nodes import NEXT, OneNode, request
from tests.sim.clocks import EPOCH_MS

from odradek.node.security.authentication.sasl import SERVED, Login, LoginError
from odradek.proto.kafka.api import ApiKey

LISTENER = "PLAINTEXT"
_PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_USERS = ("admin", "alice", "bob")
_KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
_CLAIMS = {"sub": "alice", "iss": "idp", "aud": "kafka", "iat": 1, "nbf": 1, "exp": EPOCH_MS // 1000 + 10**6}
_ODD_JSON = [
    None,
    True,
    -1,
    10**400,
    float("nan"),
    float("inf"),
    "",
    "\ud800",
    "a\nb",
    [],
    [[]],
    {},
    {"a": 1},
]


def _base64(data):
    return urlsafe_b64encode(data).rstrip(b"=")


def _signed(header, claims):
    body = _base64(header) + b"." + _base64(claims)
    return body + b"." + _base64(_KEY.sign(body))


def _bearer(token):
    return b"n,,\1auth=Bearer " + token + b"\1\1"


def _exchange(mechanism, *messages):
    authenticate = [request(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=message) for message in messages]
    return [request(ApiKey.SASL_HANDSHAKE, 1, mechanism=mechanism), *authenticate]


_HEADER = {"alg": "EdDSA", "kid": "key"}
_TOKEN = _signed(json.dumps(_HEADER).encode(), json.dumps(_CLAIMS).encode())
_MESSAGES = [
    ("PLAIN", b"alice\0alice\0secret"),
    ("SCRAM-SHA-256", b"n,a=alice,n=alice,r=nonce", b"c=biws,r=nonce,p=" + b64encode(bytes(32))),
    ("SCRAM-SHA-512", b"y,,n=a=2Cb,r=nonce,tokenauth=true", b"c=eSws,r=nonce,x=1,p=" + b64encode(bytes(64))),
    ("OAUTHBEARER", _bearer(_TOKEN), b"\1"),
]
_LOGINS = [_exchange("PLAIN", f"\0{user}\0secret".encode()) for user in _USERS]


class SecuredNode(OneNode):
    """The first byte of an input chooses the client: a super user, one with ACLs and quotas, one without, nobody."""

    login = _LOGINS[0]

    def __init__(self, dice, damage, folder):
        super().__init__(dice, damage, folder)
        keys = Path(folder, "jwks.json").absolute()
        x = _base64(_KEY.public_key().public_bytes_raw()).decode()
        keys.write_text(json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "key", "x": x}]}))
        users = " ".join(f'user_{user}="secret"' for user in _USERS)
        self.settings = self.settings | {
            "listener.security.protocol.map": f"{LISTENER}:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": LISTENER,
            "sasl.enabled.mechanisms": ",".join(SERVED),
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.plaintext.plain.sasl.jaas.config": f'{_PLAIN} username="admin" password="secret" {users};',
            "odradek.scram.users": "SCRAM-SHA-256=[name=alice,salt=c2FsdA==,saltedpassword=c2VjcmV0]",
            "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
            "sasl.oauthbearer.expected.audience": "kafka",
            "sasl.oauthbearer.expected.issuer": "idp",
            "connections.max.reauth.ms": "60000",
            "delegation.token.secret.key": "secret",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
        }

    def prepare(self):
        super().prepare()
        everything = {"principal": "User:alice", "host": "*", "operation": 2, "permission_type": 3}
        resources = [(2, "orders"), (3, "group"), (5, "txn")]
        acls = [
            everything | {"resource_type": kind, "resource_name": name, "resource_pattern_type": 3}
            for kind, name in resources
        ]
        self.ask(ApiKey.CREATE_ACLS, 3, creations=acls)
        rates = [{"key": f"{kind}_byte_rate", "value": 1000.0} for kind in ("producer", "consumer")]
        entry = {"entity": [{"entity_type": "user", "entity_name": "alice"}], "ops": rates}
        self.ask(ApiKey.ALTER_CLIENT_QUOTAS, 1, entries=[entry])
        self.ask(
            ApiKey.CREATE_DELEGATION_TOKEN,
            3,
            owner_principal_type=None,
            owner_principal_name=None,
            max_lifetime_ms=-1,
        )

    def seeds(self):
        seeds = [
            bytes([client]) + frame for frame in super().seeds() for client in (0, self.dice.randint(1, 3))
        ]
        for mechanism, *messages in _MESSAGES:
            raw = [request(ApiKey.SASL_HANDSHAKE, 0, mechanism=mechanism), *messages]
            for frames in _exchange(mechanism, *messages), raw:
                seeds += [client + NEXT.join(frames) for client in (b"\1", b"\3") for _ in range(3)]
        return seeds

    def mutate(self, data):
        return (data[:1] if data and self.dice.random() < 0.8 else self.dice.randbytes(1)) + super().mutate(
            data[1:]
        )

    def try_frames(self, frames):
        client, frames = sum(frames[0][:1]) % 4, [frames[0][1:], *frames[1:]]
        if client < len(_LOGINS):
            self.exchange([*_LOGINS[client], *frames]).decoded()
        elif any(int.from_bytes(frame[:2]) == ApiKey.SASL_HANDSHAKE for frame in frames):
            self.exchange(frames)  # after version 0 the responses have no header
        else:
            answered = {response.INFO.key for response in self.exchange(frames).decoded()}
            assert answered <= {ApiKey.API_VERSIONS, ApiKey.SASL_AUTHENTICATE}, f"{answered} without a login"


class Logins(SecuredNode):
    """What a client sends before its login. Each mechanism gets each input, and so does the `Authorization` header.

    The two parts of an input are also signed as the header and the claims of a token.
    """

    inputs_per_life = 2000

    def seeds(self):
        headers = [b"Basic " + b64encode(b"alice:secret"), b"basic " + b64encode(b"a:b"), b"Bearer " + _TOKEN]
        nested = b"[" * 20_000
        return [
            *(NEXT.join(messages) for _, *messages in _MESSAGES),
            *headers,
            nested + NEXT + nested,
            self._json(),
        ]

    def mutate(self, data):
        return self._json() if self.dice.random() < 0.2 else self.damage(self.dice, data)

    def _json(self):
        header = _HEADER | {
            self.dice.choice(["alg", "kid", "crit", "b64", *"xxxx"]): self.dice.choice(_ODD_JSON)
        }
        claims = _CLAIMS | {self.dice.choice([*_CLAIMS, "scope"]): self.dice.choice(_ODD_JSON)}
        return json.dumps(header).encode() + NEXT + json.dumps(claims).encode()

    def try_frames(self, frames):
        task = self.node.machine.loop.create_task(self._try(frames[0], frames[-1]))
        assert self.wait(task.done, 60), "a login does not end"
        task.result()

    async def _try(self, first, second):
        logins = self.node.broker._node.authenticator
        for mechanism, message in [
            *((name, first) for name in SERVED),
            ("OAUTHBEARER", _bearer(_signed(first, second))),
        ]:
            with suppress(LoginError):
                reply, then = await logins.begin(LISTENER, mechanism, message)
                if callable(then):
                    _, then = await then(second.replace(b"r=nonce", reply.partition(b",")[0]))
                    assert isinstance(then, LoginError), "a proof is accepted that cannot be right"
                elif isinstance(then, Login):
                    assert then.principal.encode().startswith(b"User:")
        with suppress(LoginError):
            await logins.by_header(LISTENER, first.decode("latin-1"), "10.0.0.2")
