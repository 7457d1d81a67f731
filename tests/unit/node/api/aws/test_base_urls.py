"""How the headers of proxies choose the start of the URLs in a response."""

import pytest

from odradek.node.api.aws.base_urls import base_url_of


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([], "http://node:1"),
        (["x-forwarded-proto: HTTPS , http"], "https://node:1"),
        (["x-forwarded-proto: javascript"], "http://node:1"),
        (["forwarded: for=1.2.3.4;proto=https, for=5.6.7.8;proto=http"], "https://node:1"),
        (['forwarded: For="[::1]:2"; Proto="https";Host="[::2]:8443"'], "https://[::2]:8443"),
        (["forwarded: for=1.2.3.4", "x-forwarded-proto: https"], "https://node:1"),
        (["x-forwarded-proto: https", "x-forwarded-port: 80"], "https://node:1"),
        (["x-forwarded-host: node"], "http://node:1"),
        (["x-forwarded-host: front, inner", "x-forwarded-port: 81"], "http://front:81"),
        (["x-forwarded-host: front", "x-forwarded-proto: https", "x-forwarded-port: 443"], "https://front"),
        (["x-forwarded-host: front", "x-forwarded-port: 1/a"], "http://front"),
        (["x-forwarded-host: a/<b>"], "http://node:1"),
    ],
)
def test_a_url_begins_as_the_client_has_called_it(lines, expected):
    headers = dict(line.encode().split(b": ", 1) for line in ["host: node:1", *lines])
    assert base_url_of(headers, uses_tls=False) == expected
