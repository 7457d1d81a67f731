"""Clients of AWS's SDK for a broker. Each has test keys and a loopback endpoint, so none can reach AWS."""

import http.client
import os
from functools import cache
from urllib.parse import urlsplit

import botocore.session
from botocore.config import Config
from tests.support.processes.count import PROCESSES

from odradek.common.addresses import is_loopback

REGION = "us-east-1"
ACCOUNT = "000000000000"


@cache
def _session():
    """One for all clients, because it takes a tenth of a second to load a service's model."""
    import boto3

    session = botocore.session.Session()
    session.set_config_variable("config_file", os.devnull)
    session.set_config_variable("credentials_file", os.devnull)
    return boto3.Session("test", "test", region_name=REGION, botocore_session=session)


def aws_client(
    service, endpoint_url, *, key="test", secret="test", verify=None, reconnects=PROCESSES > 1, **config
):
    """A boto3 client that sends each request once. `config` are arguments of botocore's `Config`.

    If it `reconnects`, each request has a connection of its own, and so reaches another process than the last."""
    assert is_loopback(urlsplit(endpoint_url).hostname), endpoint_url
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    defaults = {"retries": {"total_max_attempts": 1}, "proxies": {}, "max_pool_connections": 32}
    client = _session().client(
        service,
        endpoint_url=endpoint_url,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        verify=verify,
        config=Config(**defaults | config),
    )
    if reconnects:
        client.meta.events.register("before-send", _close_afterwards)
    return client


def _close_afterwards(request, **_):
    request.headers["Connection"] = "close"


def aws_environment(endpoint_url, key="test", secret="test"):
    """The variables that point an SDK or a command in another process at a broker.

    The proxy, on a port that nothing can listen on, stops a program that ignores the endpoint, as `aws sqs` does in
    version 1.
    """
    assert is_loopback(urlsplit(endpoint_url).hostname), endpoint_url
    return {
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_REGION": REGION,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_ENDPOINT_URL": endpoint_url,
        "https_proxy": "http://127.0.0.1:0",
        "no_proxy": f"127.0.0.1,localhost,{urlsplit(endpoint_url).hostname}",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "BOTO_CONFIG": os.devnull,
    }


def send_http(endpoint_url, body=b"", headers=None, *, method="POST", path="/"):
    """Sends one request as it is, and returns the response with its `body`."""
    connection = http.client.HTTPConnection(urlsplit(endpoint_url).netloc, timeout=60)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        response.body = response.read()
        return response
    finally:
        connection.close()
