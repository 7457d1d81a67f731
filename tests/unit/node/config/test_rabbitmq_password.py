"""A password in a variable of RabbitMQ's images must not leave AMQP open."""

import pytest

from odradek.node.config import ConfigError
from odradek.node.config.load import load_config

OPEN = ["odradek.amqp.listener=0.0.0.0:5672"]
LOCAL = ["odradek.amqp.listener=127.0.0.1:5672"]


@pytest.mark.parametrize(
    ("variable", "assignments"),
    [("RABBITMQ_DEFAULT_PASS", LOCAL), ("RABBITMQ_DEFAULT_PASS_FILE", OPEN), ("RABBITMQ_PASSWORD", OPEN)],
)
def test_a_node_that_would_accept_any_password_does_not_start(variable, assignments):
    with pytest.raises(ConfigError, match=f"{variable} is not.*KAFKA_ODRADEK_SCRAM_USERS") as refusal:
        load_config(environ={variable: "shop-secret"}, assignments=assignments)
    assert "shop-secret" not in str(refusal.value)


def test_the_password_of_a_client_does_not_stop_a_node_for_this_machine():
    load_config(environ={"RABBITMQ_PASSWORD": "shop-secret"}, assignments=LOCAL)


@pytest.mark.parametrize(
    ("variable", "value", "way_on"),
    [
        ("SERVER_ADDITIONAL_ERL_ARGS", '-rabbit default_pass <<"secret">>', "SCRAM_USERS"),
        ("SERVER_ADDITIONAL_ERL_ARGS", '-rabbitmq_management load_definitions "/d.json"', "DEFINITIONS"),
        ("LOAD_DEFINITIONS", "yes", "DEFINITIONS"),
    ],
)
def test_neither_does_one_whose_users_come_by_another_variable(variable, value, way_on):
    with pytest.raises(ConfigError, match=f"{variable} is not.*KAFKA_ODRADEK_{way_on}"):
        load_config(environ={f"RABBITMQ_{variable}": value}, assignments=OPEN)


def test_variables_that_bring_no_users_stop_nothing():
    environ = {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 2:2", "RABBITMQ_LOAD_DEFINITIONS": "no"}
    load_config(environ=environ, assignments=OPEN)
    load_config(
        environ={"RABBITMQ_LOAD_DEFINITIONS": "yes"}, assignments=[*OPEN, "odradek.definitions=/d.json"]
    )
