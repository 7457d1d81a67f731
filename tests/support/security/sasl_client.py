"""A client that takes the steps of a login one at a time."""

from base64 import b64encode

from tests.support.clients.kafka_stream import KafkaStream
from tests.support.security.logins import PASSWORDS

from odradek.node.security.authentication import scram
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter

SHA256 = scram.MECHANISMS["SCRAM-SHA-256"]


def plain(user, password=None):
    return f"\0{user}\0{password or (PASSWORDS['PLAIN'] if user == 'alice' else f'{user}-secret')}".encode()


class Client(KafkaStream):
    async def raw(self, message):
        self.writer.write(len(message).to_bytes(4) + message)
        return await self.read()

    async def send(self, message):
        return await self.ask(SaslAuthenticateRequest(auth_bytes=message))

    async def begin(self, mechanism, message):
        assert (await self.ask(SaslHandshakeRequest(mechanism=mechanism))).error_code == E.NONE
        return await self.send(message)

    async def scram(self, user, password, mechanism=SHA256, more=""):
        client = scram.ScramClient(mechanism, user, f"nonce{more}")
        client._nonce = "nonce"
        if (first := await self.begin(mechanism.name, client.first)).error_code:
            return first
        self.challenge = challenge = bytes(first.auth_bytes)
        proof, _ = client.final(challenge, mechanism.stretch(password, *client.salt_of(challenge)))
        return await self.send(proof)

    async def token(self, token):
        return await self.scram(token.token_id, b64encode(token.hmac).decode(), more=",tokenauth=true")


def upsertion(name, password="new", mechanism=1, iterations=4096):
    salted = SHA256.stretch(password, b"salt", 4096)
    return Alter.ScramCredentialUpsertion(
        name=name, mechanism=mechanism, iterations=iterations, salt=b"salt", salted_password=salted
    )


def deletion(name, mechanism=1):
    return Alter.ScramCredentialDeletion(name=name, mechanism=mechanism)
