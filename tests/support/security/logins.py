"""What tests of logins share: the settings of a listener with every mechanism, and an OAuth provider."""

from __future__ import annotations

import base64
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
OAUTH = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
#: Each mechanism has another one, so that a test shows which was checked.
PASSWORDS = {"PLAIN": "plain-secret", "SCRAM-SHA-256": "secret-256", "SCRAM-SHA-512": "secret-512"}
ISSUER, AUDIENCE = "https://issuer.example", "odradek"


def basic(user: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def every_mechanism(listener: str, provider: Provider) -> dict[str, str]:
    """Alice may log in with each."""
    users = (f"{name}=[name=alice,password={PASSWORDS[name]}]" for name in MECHANISMS[1:3])
    return {
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        f"listener.name.{listener}.plain.sasl.jaas.config": (
            f'{PLAIN} user_alice="{PASSWORDS["PLAIN"]}" user_bob="bob-secret" user_carol="carol-secret";'
        ),
        "odradek.scram.users": ",".join(users),
        "sasl.oauthbearer.jwks.endpoint.url": f"{provider.url}/keys",
        "sasl.oauthbearer.expected.audience": f"other,{AUDIENCE}",
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "delegation.token.secret.key": "token-secret",
    }


class Provider:
    """Serves its keys at /keys, and at /token a token for the client NAME with the secret `NAME-secret`."""

    def __init__(self) -> None:
        self.keys = {"first": ec.generate_private_key(ec.SECP256R1())}
        self.fetches = self.issued = 0
        self.is_down = False
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                provider.fetches += 1
                self.answer(503 if provider.is_down else 200, provider.key_set())

            def do_POST(self):
                form = self.rfile.read(int(self.headers["content-length"]))
                name, secret = base64.b64decode(self.headers["authorization"][6:]).decode().split(":")
                if secret != f"{name}-secret" or b"grant_type=client_credentials" not in form:
                    return self.answer(401, {"error": "invalid_client"})
                provider.issued += 1
                token = {"access_token": provider.token(sub=name), "token_type": "Bearer", "expires_in": 600}
                return self.answer(200, token)

            def answer(self, status, content):
                self.send_response(status)
                self.send_header("content-type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(content).encode())

            def log_message(self, *_):
                pass

        self.server = HTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"

    def __enter__(self) -> Provider:
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_) -> None:
        self.server.shutdown()
        self.server.server_close()

    def key_set(self) -> dict:
        as_jwk = jwt.algorithms.ECAlgorithm.to_jwk
        return {"keys": [as_jwk(key.public_key(), True) | {"kid": kid} for kid, key in self.keys.items()]}

    def claims(self, **changes) -> dict:
        """A claim of None is left out."""
        now = int(time.time())
        claims = {"sub": "alice", "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + 1200} | changes
        return {name: value for name, value in claims.items() if value is not None}

    def token(self, kid: str = "first", **changes) -> str:
        return jwt.encode(self.claims(**changes), self.keys[kid], "ES256", {"kid": kid})
