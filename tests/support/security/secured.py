"""Settings that secure the gRPC and HTTP listeners of a test's node, and what its clients need."""

import time
from base64 import b64encode

from odradek.client import Security
from odradek.node.security.authentication.oauth import unsecured_token
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

PASSWORDS = {"root": "root-secret", "alice": "älice: secret"}


def secured(ca, protocol="SASL_SSL", identity=None):
    """The user root may do everything, and so may the clients of the Kafka listener, which stays open."""
    users = " ".join(f'user_{name}="{password}"' for name, password in PASSWORDS.items())
    settings = {
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:{protocol},HTTP:{protocol}",
        "odradek.http.listener": "127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
        "connection.failed.authentication.delay.ms": "0",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:root;User:ANONYMOUS",
        **ca.node_properties(identity),
    }
    for listener in "grpc", "http":
        prefix, module = f"listener.name.{listener}", "org.apache.kafka.common.security"
        settings[f"{prefix}.plain.sasl.jaas.config"] = f"{module}.plain.PlainLoginModule required {users};"
        settings[f"{prefix}.oauthbearer.sasl.jaas.config"] = (
            # With the skew, a token that is about to expire still gets in on a busy machine.
            f'{module}.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorAllowableClockSkewMs="30000";'
        )
    return settings


def login(ca, user, password=None):
    return Security(tls_ca=ca.file, username=user, password=password or PASSWORDS[user])


def basic(user, password=None):
    return "Basic " + b64encode(f"{user}:{password or PASSWORDS[user]}".encode()).decode()


def token(user, lifetime_s=3600):
    options = {"unsecuredLoginStringClaim_sub": user, "unsecuredLoginLifetimeSeconds": str(lifetime_s)}
    return unsecured_token(options, int(time.time() * 1000))
