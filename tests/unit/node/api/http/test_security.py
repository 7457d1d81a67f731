"""The secured HTTP listener, as urllib sees it."""

import asyncio
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

import pytest
from tests.support.security.pki import Authority
from tests.support.security.secured import basic, secured, token

from odradek.testing import Broker


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


async def get(broker, context, path="/metrics", authorization=None):
    """Status, text and headers. Without `context` in plain text."""
    url = f"http{'s' if context else ''}://{broker._server._http.address}{path}"
    request = Request(url, headers={"Authorization": authorization} if authorization else {})

    def ask():
        try:
            response = build_opener(ProxyHandler({}), HTTPSHandler(context=context)).open(request, timeout=20)
        except HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode(), response.headers

    return await asyncio.to_thread(ask)


async def test_metrics_need_a_login_and_a_permission_and_count_the_refusals(ca):
    identity, context = ca.issue("CN=node"), ca.client_context()
    async with Broker(settings=secured(ca, identity=identity), grpc=False) as broker:
        status, _, headers = await get(broker, context)
        assert status == 401
        assert [one.split()[0] for one in headers.get_all("WWW-Authenticate")] == ["Basic", "Bearer"]
        for header, expected in (
            (basic("root", "wrong"), 401),
            (basic("alice"), 403),
            (f"Bearer {token('root')}", 200),
        ):
            assert (await get(broker, context, authorization=header))[0] == expected
        with pytest.raises(OSError):
            await get(broker, None)
        _, page, _ = await get(broker, context, authorization=basic("root"))
    expires_s = identity.certificate.not_valid_after_utc.timestamp()
    values = dict(line.rsplit(" ", 1) for line in page.splitlines())
    for series, value in {
        'odradek_logins_total{listener="HTTP",mechanism="PLAIN"}': 2,
        'odradek_failed_logins_total{listener="HTTP",mechanism="PLAIN"}': 1,
        'odradek_denials_total{resource_type="CLUSTER"}': 1,
        'odradek_tls_failed_handshakes_total{listener="HTTP"}': 1,
        'odradek_tls_certificate_expiry_timestamp_seconds{listener="HTTP"}': expires_s,
        'odradek_throttle_seconds_total{quota="producer_byte_rate"}': 0,
    }.items():
        assert float(values[series]) == value, series


@pytest.mark.ci
async def test_only_the_health_checks_are_served_without_a_required_certificate(ca, tmp_path):
    settings = secured(ca, "SSL") | {
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
    }
    async with Broker(settings=settings, grpc=False) as broker:
        for subject, expected in ("CN=root", 200), ("CN=alice", 403), ("O=root", 403), (None, 403):
            context = ca.client_context(subject and ca.issue(subject))
            assert (await get(broker, context))[0] == expected
            assert (await get(broker, context, "/healthz/ready"))[:2] == (200, "ok\n")
        with pytest.raises(OSError):
            await get(broker, ca.client_context(Authority(tmp_path / "other").issue("CN=root")))


async def test_no_other_spelling_of_the_path_avoids_the_login(ca):
    async with Broker(settings=secured(ca, "SASL_PLAINTEXT"), grpc=False) as broker:
        assert (await get(broker, None, "/%6detrics", basic("root")))[0] == 200
        assert (await get(broker, None, "/%6detrics", basic("alice")))[0] == 403
        assert (await get(broker, None, "/%6detrics"))[0] == 401
        for path in "/healthz/../metrics", "/healthz/%2e%2e/metrics", "/healthz/live%2f..%2f..%2fmetrics":
            assert (await get(broker, None, path))[0] == 404


async def test_acls_see_the_address_of_the_socket_and_not_that_of_a_header(ca):
    async with Broker(settings=secured(ca, "SASL_PLAINTEXT"), grpc=False) as broker:
        server, hosts = broker._server._http, []
        server._sources.node.access.refusal = lambda client, *_: hosts.append(client.client_host)
        reader, writer = await asyncio.open_connection(*server.address.split(":"))
        headers = f"authorization: {basic('alice')}\r\nx-forwarded-for: 192.0.2.1\r\n"
        writer.write(f"HEAD /metrics HTTP/1.0\r\n{headers}\r\n".encode())
        assert (await reader.read()).startswith(b"HTTP/1.1 200") and hosts == ["127.0.0.1"]
        writer.close()


async def test_a_stranger_does_not_learn_why_the_node_has_failed(ca):
    async with Broker(settings=secured(ca, "SASL_PLAINTEXT"), grpc=False) as broker:
        broker._server._fail(OSError("/secret/path"))
        assert (await get(broker, None, "/healthz/live"))[:2] == (
            503,
            "the node failed and has to be started again\n",
        )


@pytest.mark.ci
async def test_the_parts_of_the_metrics_need_the_same_permission(ca):
    context = ca.client_context()
    async with Broker(settings=secured(ca, identity=ca.issue("CN=node")), grpc=False) as broker:
        for path in "/metrics/node", "/metrics/cluster":
            answers = [
                await get(broker, context, path, user) for user in (None, basic("alice"), basic("root"))
            ]
            assert [status for status, _, _ in answers] == [401, 403, 200]
    assert "\nodradek_cluster_unknown_shards 0\n" in answers[-1][1]
