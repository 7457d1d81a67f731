from base64 import b64decode, b64encode

import pytest

from odradek.node.security.authentication import scram
from odradek.node.security.authentication.sasl import Login, LoginError, SaslStep

SHA256, SHA512 = scram.MECHANISMS.values()
# The example of RFC 7677.
OURS, THEIRS, SALT = "rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", "W22ZaJ0SNY7soEsUEjb6gQ=="
FIRST = f"n,,n=user,r={OURS}".encode()
CHALLENGE = f"r={OURS}{THEIRS},s={SALT},i=4096".encode()
PROOF = f"c=biws,r={OURS}{THEIRS},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=".encode()
SIGNATURE = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
SALTED = SHA256.stretch("pencil", b64decode(SALT), 4096)
CREDENTIAL = SHA256.derive("pencil", b64decode(SALT))
LOGIN = Login("User:user")


def challenged():
    return SaslStep(*scram.ScramServer(SHA256, FIRST).challenge(CREDENTIAL, LOGIN, THEIRS))


def test_both_sides_write_the_example_of_the_rfc():
    client = scram.ScramClient(SHA256, "user", OURS)
    assert (client.first, client.salt_of(CHALLENGE)) == (FIRST, (b64decode(SALT), 4096))
    assert client.final(CHALLENGE, SALTED) == (PROOF, SIGNATURE)
    assert challenged().reply == CHALLENGE
    assert challenged().then(PROOF) == (SIGNATURE, LOGIN)


def signed_with(nonce):
    without_proof = f"c=biws,r={nonce}"
    key = SHA256.sign(SALTED, "Client Key")
    signature = SHA256.sign(
        CREDENTIAL.stored_key, f"{FIRST[3:].decode()},{CHALLENGE.decode()},{without_proof}"
    )
    return f"{without_proof},p=".encode() + b64encode(bytes(a ^ b for a, b in zip(key, signature)))


def test_the_nonce_must_be_the_servers_or_that_of_old_librdkafka():
    assert challenged().then(signed_with(OURS + OURS + THEIRS)).then == LOGIN
    for nonce in OURS, OURS + "other", "x" + OURS + THEIRS:
        with pytest.raises(LoginError, match="nonce"):
            challenged().then(signed_with(nonce))


@pytest.mark.parametrize("proof", [PROOF.replace(b"p=d", b"p=e"), PROOF[:-44], PROOF[:-1], b"", b"\xff"])
def test_a_wrong_proof_is_refused(proof):
    with pytest.raises(LoginError):
        challenged().then(proof)


@pytest.mark.parametrize(
    "first",
    [b"", b"n,,n=,r=x", b"n,,n=a=b,r=x", b"p=tls-unique,,n=a,r=x", b"n,,m=x,n=a,r=x", b"n,a=b,n=a,r=x"],
)
def test_a_wrong_first_message_is_refused(first):
    with pytest.raises(LoginError):
        scram.ScramServer(SHA256, first)


def test_names_are_escaped():
    assert scram.ScramServer(SHA256, scram.ScramClient(SHA256, "CN=é,=2C", "x").first).user == "CN=é,=2C"


@pytest.mark.parametrize(
    "challenge", [b"r=other,s=AAAA,i=4096", b"r=xy,s=AAAA,i=1", b"r=xy,s=AAAA,i=999999999"]
)
def test_a_client_refuses_another_nonce_and_odd_iterations(challenge):
    with pytest.raises(LoginError):
        scram.ScramClient(SHA256, "user", "x").salt_of(challenge)


def test_first_users_have_the_syntax_of_kafka_storage():
    users = scram.parse_users(
        f' SCRAM-SHA-256=[name=user,salt="{SALT}",saltedpassword="{b64encode(SALTED).decode()}"], '
        'SCRAM-SHA-512=[name="a b",password="p,]=w",iterations=4097] \'SCRAM-SHA-256=[name=c,password=d=e]\''
    )
    assert users.pop(("user", SHA256)) == CREDENTIAL
    assert users["a b", SHA512].iterations == 4097
    assert SHA512.matches("p,]=w", users["a b", SHA512])
    assert SHA256.matches("d=e", users["c", SHA256])


@pytest.mark.parametrize(
    "text",
    [
        "alice:hunter2",
        "SCRAM-SHA-1=[name=a,password=hunter2]",
        "SCRAM-SHA-256=[password=hunter2]",
        "SCRAM-SHA-256=[name=a,password=x,hunter2]",
        "SCRAM-SHA-256=[name=a,password=x,iterations=hunter2]",
        "SCRAM-SHA-256=[name=a,saltedpassword=hunter2=]",
        "SCRAM-SHA-256=[name=a,password=hunter2",
    ],
)
def test_wrong_first_users_are_not_quoted(text):
    with pytest.raises(ValueError, match="expected") as raised:
        scram.parse_users(text)
    assert "hunter2" not in str(raised.value)


def test_the_name_of_the_extension_for_tokens_has_one_spelling():
    spellings = "tokenauth=TRUE,x=y", "TokenAuth=true", "tokenauth=truer", "x=tokenauth=true"
    found = [scram.ScramServer(SHA256, FIRST + f",{one}".encode()).is_token for one in spellings]
    assert found == [True, False, False, False]
