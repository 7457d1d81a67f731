"""The routes under `definitions` of the management API."""

import pytest
from tests.sim.amqp.staged_management import WRITABLE, StagedManagementApi
from tests.sim.settings.stage import Stage

FORM = (
    b'--cut\r\nContent-Disposition: form-data; name="other"\r\n\r\nqueues: [{name: wrong}]\r\n'
    b'--cut\r\nContent-Disposition: form-data; name="file"; filename="d.json"\r\n\r\n'
    b'{"queues": [{"name": "uploaded"}]}\r\n--cut--\r\n'
)
AS_FORM = {"content_type": "multipart/form-data; boundary=cut"}


@pytest.fixture(scope="module")
def api():
    with Stage(WRITABLE) as stage:
        yield StagedManagementApi(stage)


def queues_in(api, vhost):
    return [one["name"] for one in api.ok(f"GET definitions/{vhost}")["queues"]]


def test_a_blocking_entry_is_named_and_stops_the_import_unless_it_is_partial(api):
    file = {"queues": [{"name": "q"}, {"name": "s", "type": "stream"}]}
    answer = api.ask("POST definitions/a", file)
    assert answer.status == 400
    assert "queue 's' in vhost 'a' (queues[1]): Odradek has no streams" in answer.json["reason"]
    report = api.ok("POST definitions/a?dry-run=true&partial=true", file)
    assert [item["outcome"] for item in report["items"]] == ["create", "blocking"]
    assert api.ask("POST definitions/a?dry_run=true&partial=true", file).status == 400
    assert queues_in(api, "a") == []
    assert api.ok("POST definitions/a?partial=true", file)["applied"]
    assert queues_in(api, "a") == ["q"]


def test_the_type_of_yaml_and_uploads_are_taken_but_no_form_of_a_page(api):
    assert (
        api.ok(
            "POST definitions", b'{"queues": [{"name": "y", "vhost": "b"}]}', content_type="application/yaml"
        )
        == 204
    )
    for header in (
        {"origin": "http://localhost"},
        {"referer": "http://localhost"},
        {"user_agent": "Mozilla/5"},
    ):
        assert api.ask("POST definitions/b", FORM, **AS_FORM, **header).status == 415
    assert api.ask("POST definitions/b", b"{}", content_type="text/plain").status == 415
    assert "no field 'file'" in api.ask("POST definitions/b", FORM[:90], **AS_FORM).json["reason"]
    assert api.ok("POST definitions/b", FORM, **AS_FORM) == 204
    assert queues_in(api, "b") == ["uploaded", "y"]


def test_a_syntax_error_and_a_large_file_are_refused(api):
    assert "line 1, column 2" in api.ask("POST definitions", b"{").json["reason"]
    assert "too large" in api.ask("POST definitions", b"{}", content_length=str(2**25 + 1)).json["reason"]
