from fastapi.testclient import TestClient

from signups import app


def test_a_signup_is_published_or_refused(odradek_default_broker):
    broker = odradek_default_broker
    with TestClient(app) as client:
        assert client.post("/signups?email=ann@example.org").status_code == 202
        assert broker.records("newsletter")[0].value == b'{"email":"ann@example.org"}'
        broker.stop()
        assert client.post("/signups?email=bob@example.org").status_code == 503
