"""The Python clients log in with each mechanism, and learn of a wrong password."""

from __future__ import annotations

import asyncio
import time

import aiokafka
import confluent_kafka
import kafka
import pytest
from aiokafka.abc import AbstractTokenProvider
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kafka.net.sasl.oauth import AbstractTokenProvider as KafkaPythonTokens
from tests.support.security.logins import MECHANISMS, PASSWORDS, Provider, every_mechanism

from odradek.testing import BrokerThread

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:alice;User:dave",
}


@pytest.fixture(scope="module")
def provider():
    with Provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def servers(provider):
    with BrokerThread(settings=SETTINGS | every_mechanism("plaintext", provider), grpc=False) as broker:
        yield broker.bootstrap_servers


def librdkafka(servers, mechanism, password, user="alice"):
    settings = {
        "bootstrap.servers": servers,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
    }
    if mechanism == "OAUTHBEARER":
        return settings | {"oauth_cb": lambda _: (password, time.time() + 600)}
    return settings | {"sasl.username": user, "sasl.password": password}


def first_event(settings):
    """The outcome of a record, or the error that comes before it."""
    events = []
    producer = confluent_kafka.Producer(settings | {"error_cb": events.append, "log_level": 0})
    producer.produce("logins", b"x", on_delivery=lambda error, _: events.append(error))
    while not events:
        producer.poll(0.05)
    return events[0] and events[0].code()


def pure_python(servers, mechanism, provider, base):
    class Tokens(base):
        def token(self):
            return asyncio.sleep(0, provider.token()) if base is AbstractTokenProvider else provider.token()

    return {
        "bootstrap_servers": servers,
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": PASSWORDS.get(mechanism),
        "sasl_oauth_token_provider": Tokens(),
    }


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_confluent_kafka(servers, provider, mechanism):
    right, wrong = PASSWORDS.get(mechanism, provider.token()), provider.token(aud="wrong")
    assert first_event(librdkafka(servers, mechanism, right)) is None
    assert first_event(librdkafka(servers, mechanism, wrong)) == confluent_kafka.KafkaError._AUTHENTICATION


def test_confluent_kafka_makes_a_user(servers):
    admin = AdminClient(librdkafka(servers, "PLAIN", PASSWORDS["PLAIN"]))
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8192)
    admin.alter_user_scram_credentials([UserScramCredentialUpsertion("dave", info, "pä=s,s".encode())])[
        "dave"
    ].result()
    (found,) = admin.describe_user_scram_credentials().result()["dave"].scram_credential_infos
    assert (found.mechanism, found.iterations) == (info.mechanism, 8192)
    assert first_event(librdkafka(servers, "SCRAM-SHA-512", "pä=s,s", "dave")) is None


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_kafka_python(servers, provider, mechanism):
    producer = kafka.KafkaProducer(**pure_python(servers, mechanism, provider, KafkaPythonTokens))
    try:
        assert producer.send("logins", b"x").get(30).offset >= 0
    finally:
        producer.close()


@pytest.mark.parametrize("mechanism", MECHANISMS)
async def test_aiokafka(servers, provider, mechanism):
    async with aiokafka.AIOKafkaProducer(
        **pure_python(servers, mechanism, provider, AbstractTokenProvider)
    ) as producer:
        assert (await producer.send_and_wait("logins", b"x")).offset >= 0
