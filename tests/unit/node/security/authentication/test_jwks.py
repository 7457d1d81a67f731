import asyncio
import base64
import hmac
import json
import ssl
import time

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from tests.support.security.logins import Provider, every_mechanism
from tests.support.security.pki import PASSWORD, Authority

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.authentication import jwks, oauth
from odradek.node.security.authentication.oauth_endpoint import OAuthEndpoint
from odradek.node.security.authentication.sasl import Login, LoginError, TryLaterError

URL = "sasl.oauthbearer.jwks.endpoint.url"


@pytest.fixture
def provider():
    with Provider() as provider:
        yield provider


def security(provider, settings):
    return NodeConfig(every_mechanism("plaintext", provider) | settings).security_of("PLAINTEXT")


@pytest.fixture
async def tokens(provider, monkeypatch):
    monkeypatch.setattr(jwks, "FETCH_PAUSE_S", 0.05)
    tokens = jwks.JwtValidator(security(provider, {}), {})
    refreshing = asyncio.create_task(tokens.refresh())
    yield tokens
    refreshing.cancel()


async def check(tokens, token, later_s=0):
    """The principal, or why there is none."""
    try:
        return (await tokens.check(token, int((time.time() + later_s) * 1000))).principal
    except LoginError as error:
        return error.detail


async def test_claims(tokens, provider):
    now = int(time.time())
    assert await tokens.check(provider.token(exp=now + 9), 0) == Login("User:alice", False, (now + 9) * 1000)
    for claims, outcome in [
        ({"aud": ["x", "other"], "exp": now - 5, "nbf": now + 20}, "User:alice"),
        ({"aud": "x"}, "InvalidAudience"),
        ({"aud": None}, "MissingRequiredClaim"),
        ({"iss": "https://issuer"}, "InvalidIssuer"),
        ({"iss": None}, "MissingRequiredClaim"),
        ({"exp": None}, "MissingRequiredClaim"),
        ({"exp": "never"}, "exp is not a time"),
        ({"exp": now - 31}, "has expired"),
        ({"nbf": now + 99}, "not valid yet"),
        ({"sub": " "}, "sub is not a name"),
        ({"sub": "\ud800"}, "sub is not a name"),
    ]:
        assert outcome in await check(tokens, provider.token(**claims)), claims


async def test_a_name_loses_only_what_java_trims(tokens, provider):
    assert await check(tokens, provider.token(sub="\0 admin\t\n")) == "User:admin"
    unsecured = oauth.UnsecuredJwtValidator({"unsecuredValidatorRequiredScope": "a"})
    for name in "admin\xa0", "\u3000admin", "admin\x85", "admin\u2028", "\u2003":
        assert await check(tokens, provider.token(sub=name)) == f"User:{name}"
    for scope, outcome in ([" a "], "User:admin "), ("a\xa0", "lacks a scope"), ("b\u2003a", "lacks a scope"):
        token = jwt.encode(provider.claims(sub="admin ", scope=scope), None, "none")
        assert outcome in await check(unsecured, token)


async def test_issuer_and_audience_are_compared_as_they_are_written(provider, tmp_path):
    (file := tmp_path / "keys.json").write_text(json.dumps(provider.key_set()))
    expected = {
        "sasl.oauthbearer.expected.issuer": "i\xa0 ",
        "sasl.oauthbearer.expected.audience": "a\xa0 , b",
    }
    tokens = jwks.JwtValidator(security(provider, expected | {URL: file.as_uri()}), {})
    assert await check(tokens, provider.token(iss="i\xa0", aud="a\xa0")) == "User:alice"
    assert "InvalidIssuer" in await check(tokens, provider.token(iss="i", aud="b"))
    assert "InvalidAudience" in await check(tokens, provider.token(iss="i\xa0", aud="a"))


async def test_a_remembered_token_still_expires(tokens, provider):
    token = provider.token()
    assert [await check(tokens, token, later_s) for later_s in (0, 2000)] == [
        "User:alice",
        "the token has expired",
    ]


async def test_only_a_signature_of_the_providers_key_counts(tokens, provider):
    public = provider.keys["first"].public_key()
    pem = public.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    signed = jwt.encode(provider.claims(), "x" * 32, "HS256", {"kid": "first"}).rpartition(".")[0]
    confused = base64.urlsafe_b64encode(hmac.digest(pem, signed.encode(), "sha256")).decode().rstrip("=")
    other = jwt.encode(provider.claims(), ec.generate_private_key(ec.SECP256R1()), "ES256", {"kid": "first"})
    assert "key id and algorithm" in await check(tokens, f"{signed}.{confused}")
    assert "key id and algorithm" in await check(tokens, jwt.encode(provider.claims(), None, "none"))
    assert "InvalidSignature" in await check(tokens, other)
    for text in "", "a.b.c", "W10.W10.", "é.é.", base64.b64encode(b"[" * 30_000).decode() + ".e30.":
        assert "not a JWT" in await check(tokens, text)


async def test_unknown_keys_share_one_fetch_and_an_outage_keeps_the_last_keys(tokens, provider):
    old = provider.token()
    assert await check(tokens, old) == "User:alice"
    provider.keys = {"second": ec.generate_private_key(ec.SECP256R1())}
    names = await asyncio.gather(*(check(tokens, provider.token("second", sub=f"{n}")) for n in range(20)))
    assert (names, provider.fetches) == ([f"User:{n}" for n in range(20)], 2)
    assert "key id" in await check(tokens, old)
    provider.is_down = True
    with pytest.raises(TryLaterError, match="does not answer"):
        await tokens.check(old, 0)
    assert (await check(tokens, provider.token("second")), provider.fetches) == ("User:alice", 4)


async def test_rsa_keys_from_a_file_and_another_claim_for_the_name(provider, tmp_path):
    key, file = rsa.generate_private_key(65537, 2048), tmp_path / "my keys.json"
    public = jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), True)
    keys = [{"kty": "new"}, public | {"kid": "a", "alg": "RS256"}, public | {"kid": "b", "use": "enc"}]
    file.write_bytes(b'\xef\xbb\xbf{"by": "J\xfcrgen", "keys": %b}' % json.dumps(keys).encode())
    tokens = jwks.JwtValidator(
        security(provider, {URL: file.as_uri(), "sasl.oauthbearer.sub.claim.name": "n"}), {}
    )
    assert await check(tokens, jwt.encode(provider.claims(n="bob"), key, "RS256")) == "User:bob"
    assert "key id and algorithm" in await check(tokens, jwt.encode(provider.claims(n="bob"), key, "PS256"))


@pytest.mark.filterwarnings("ignore:The RSA key is")
async def test_keys_that_may_not_verify_are_skipped_and_named_once(provider, tmp_path, caplog):
    curve, edwards = provider.keys["first"], ed25519.Ed25519PrivateKey.generate()
    keys = {"ES256": curve, "RS256": rsa.generate_private_key(65537, 2047), "EdDSA": edwards}
    rows = [
        ("ES256", {"use": "sig", "key_ops": ["sign", "verify"], "alg": "ES256"}, None),
        ("EdDSA", {"use": None}, None),
        ("RS256", {}, "it has 2047 bits"),
        ("ES256", {"use": "enc"}, "its use is 'enc'"),
        ("ES256", {"key_ops": ["encrypt", "wrapKey"]}, "its key_ops lack"),
        ("ES256", {"key_ops": "verify"}, "its key_ops lack"),
        ("ES256", {"alg": "ECDH-ES"}, "its alg is 'ECDH-ES'"),
        ("ES256", {"alg": "ES384"}, "its alg is 'ES384'"),
        ("ES256", {"crv": "secp256k1"}, "its type is none of"),
        ("EdDSA", {"crv": "X25519"}, "its type is none of"),
        ("ES256", {"x": 5}, "it is not a valid key"),
    ]
    listed = [
        jwt.get_algorithm_by_name(algorithm).to_jwk(keys[algorithm], True)
        | {"kid": f"k{n}", "key_ops": None}
        | more
        for n, (algorithm, more, _) in enumerate(rows)
    ]
    file = tmp_path / "keys.json"
    settings = security(provider, {URL: file.as_uri()})
    file.write_text(json.dumps({"keys": [7, *listed[2:]]}))
    with pytest.raises(ConfigError, match="has no key for signatures"):
        jwks.JwtValidator(settings, {})
    file.write_text(json.dumps({"keys": listed}))
    tokens = jwks.JwtValidator(settings, {})
    tokens._is_fetched.set()
    for n, (algorithm, _, reason) in enumerate(rows):
        outcome = await check(
            tokens, jwt.encode(provider.claims(), keys[algorithm], algorithm, {"kid": f"k{n}"})
        )
        assert ("key id and algorithm" if reason else "User:alice") in outcome, n
        assert caplog.text.count(f"the key 'k{n}' of {URL} verifies no token: {reason or ''}") == bool(
            reason
        ), n


async def test_the_last_key_stops_counting_when_the_provider_withdraws_it(tokens, provider):
    token, unknown = provider.token(), jwt.encode({}, provider.keys["first"], "ES256", {"kid": "new"})
    assert await check(tokens, token) == "User:alice"
    provider.keys = {}
    for one in unknown, token:
        assert "key id" in await check(tokens, one)


def test_https_needs_an_authority_that_the_system_or_the_jaas_entry_trusts(tmp_path):
    """The authority is no root, and names no keys."""
    authority = Authority(tmp_path, "CN=Intermediate", Authority(tmp_path), names_keys=False)
    provider, context = Provider(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.issue().pem_file())
    provider.server.socket = context.wrap_socket(provider.server.socket, server_side=True)
    settings = security(provider, {URL: provider.url.replace("http", "https")})
    store = {"ssl.truststore.location": authority.pkcs12_file(), "ssl.truststore.password": PASSWORD}
    with provider:
        assert json.loads(OAuthEndpoint(settings, URL, store).read()) == provider.key_set()
        with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
            OAuthEndpoint(settings, URL, {}).read()


async def test_unsecured_tokens(provider):
    tokens = oauth.UnsecuredJwtValidator({"unsecuredValidatorRequiredScope": "a b"})
    options = {"unsecuredLoginStringClaim_sub": "dev", "unsecuredLoginListClaim_scope": "|b|c|a"}
    token = oauth.unsecured_token(options | {"unsecuredLoginLifetimeSeconds": "60"}, int(time.time() * 1000))
    assert await check(tokens, token) == "User:dev"
    assert "expired" in await check(tokens, token, 61)
    assert "future" in await check(tokens, token, -61)
    assert "lacks a scope" in await check(tokens, jwt.encode(provider.claims(scope="a c"), None, "none"))
    assert "is signed" in await check(tokens, provider.token(scope="a b"))
