"""`odradek backup` in a bucket that is full, locked or misconfigured."""

# ruff: noqa: F811

import json
import ssl

import pytest
from tests.support.fake_s3 import LOCATION, refusal, s3  # noqa: F401
from tests.support.security.pki import Authority

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.location.lock import locked
from odradek.client.cli import exits
from odradek.common.object_store.opening import open_store
from odradek.testing import BrokerThread


@pytest.fixture
def backup(alone):
    """Runs a verb, after a new record."""
    with BrokerThread(grpc=True) as broker, broker.producer() as producer:
        broker.create_topic("t")

        def run(verb, *more, code=exits.OK):
            producer.publish("t", b"a")
            done = alone("backup", verb, LOCATION, "-s", broker.grpc_servers, *more)
            assert done.code == code, done.err
            return done

        run.servers = broker.grpc_servers
        yield run


def states(backup):
    return [one["state"] for one in json.loads(backup("list", "-o", "json").out)]


@pytest.mark.ci
@pytest.mark.parametrize("verb", ["write", "delete"])
async def test_a_change_is_not_repeated_after_the_lock_is_lost(s3, verb):
    def take_over(one):
        if one.path == "/b/a":
            s3.files, s3.fault = {"a": b"of the rival"}, deny()
            return "drop"
        return None

    s3.fault = take_over
    with pytest.raises(BackupError, match="lost its lock"):
        async with locked(open_store(LOCATION), print) as store:
            store.write("a", b"a") if verb == "write" else store.delete("a")
    assert s3.files == {"a": b"of the rival"}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("fault", "said"),
    [
        (refusal(403, "AccessDenied"), "s3://b: cannot list: it's so (AccessDenied, HTTP 403)"),
        (refusal(507, "StorageFull"), "(StorageFull, HTTP 507)"),
        (refusal(400, "AuthorizationHeaderMalformed", "<Region>far</Region>"), "set AWS_REGION=far"),
        ((301, b""), "region of {}: set AWS_REGION"),
        ((400, b"use HTTPS\n"), "{} answers 400 Bad Request: use HTTPS"),
        (
            (401, b"<html>\nof a proxy</html>"),
            "401 Unauthorized: check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ),
    ],
)
def test_a_lasting_refusal_is_named_at_once(s3, alone, fault, said):
    s3.fault = lambda _: fault
    done = alone("backup", "list", LOCATION)
    assert (
        done.code == exits.FAILED
        and done.err.endswith(f"{said.format(s3.url)}\n")
        and done.err.count("\n") == 1
    )


def test_a_missing_key_is_named(s3, alone, monkeypatch):
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    assert "only one of AWS_ACCESS_KEY_ID and" in alone("backup", "list", LOCATION).err


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AWS_CA_BUNDLE", "/nonexistent"),
        ("AWS_CA_BUNDLE", __file__),
        ("AWS_ACCESS_KEY_ID", "a\n"),
        ("AWS_SECRET_ACCESS_KEY", "secret\r"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("AWS_ENDPOINT_URL", "http://key:se/cret@127.0.0.1"),
    ],
    ids=["no file", "no certificate", "line break", "carriage return", "port", "secret"],
)
def test_a_wrong_variable_is_named(s3, alone, monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    done = alone("backup", "list", LOCATION)
    assert done.code == exits.USAGE and name in done.err and "cret" not in done.err


@pytest.mark.ci
def test_a_private_authority_is_trusted_only_with_its_bundle(s3, alone, monkeypatch, tmp_path):
    authority, context = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.issue().pem_file())
    s3.get_request = lambda: (context.wrap_socket(s3.socket.accept()[0], server_side=True), ("", 0))
    monkeypatch.setenv("AWS_ENDPOINT_URL", s3.url.replace("http", "https"))
    assert "is not trusted" in alone("backup", "list", LOCATION).err
    monkeypatch.setenv("AWS_CA_BUNDLE", authority.file)
    assert "there is no backup" in alone("backup", "list", LOCATION).err


def deny(*beginnings):
    return lambda one: one.requestline.startswith(beginnings) and refusal(403, "Denied")


@pytest.mark.ci
def test_create_needs_no_right_to_delete_and_reading_none_to_write(s3, backup):
    s3.fault = deny("DELETE", "PUT /b/records")
    backup("create", code=exits.FAILED)
    backup("verify", code=exits.FAILED)
    s3.fault = deny("DELETE")
    assert backup("create").err == ""
    backup("verify", "--backup", backup("verify").out.partition(": incomplete")[0], code=exits.FAILED)
    assert "cannot delete" in backup("create", "--keep", "1", code=exits.FAILED).err
    s3.fault = deny()
    backup("prune", "--keep", "1")
    assert not [name for name in s3.files if name.startswith("locks")]
    s3.fault = deny("DELETE", "PUT")
    assert states(backup) == ["complete"] and "intact" in backup("verify").out


@pytest.mark.ci
@pytest.mark.parametrize("code", [exits.OK, exits.FAILED], ids=["older ones", "all"])
def test_verify_fails_beside_a_prune_only_if_the_newest_backup_is_gone(s3, backup, alone, code):
    for _ in range(2):
        backup("create")
    older = set(s3.files)
    assert alone("topic", "trim-prefix", "t", "--offset", "2", "-s", backup.servers).code == exits.OK
    backup("create")
    pruned = set(s3.files) if code else older

    def prune(one):
        if one.path.endswith(".log"):
            s3.files = {name: data for name, data in s3.files.items() if name not in pruned}

    s3.fault = prune
    assert "pruned meanwhile" in backup("verify", code=code).out


@pytest.mark.ci
def test_prune_makes_room_in_a_full_location(s3, backup):
    for _ in range(2):
        backup("create")
    s3.fault = deny("PUT /b/records")
    backup("create", code=exits.FAILED)
    s3.fault = deny("PUT")
    backup("prune", "--keep", "1")
    assert states(backup) == ["complete"] and "intact" in backup("verify").out


@pytest.mark.ci
@pytest.mark.parametrize("verb", ["create", "prune"])
def test_a_command_that_has_lost_its_lock_fails(s3, backup, verb):
    for _ in range(2):
        backup("create")
    before = dict(s3.files)

    def take_over(one):
        if one.path.endswith(".backup"):
            s3.files = {name: data for name, data in s3.files.items() if not name.startswith("locks")}

    s3.fault = take_over
    assert "lost its lock" in backup(verb, "--keep", "1", code=exits.FAILED).err
    assert s3.files == before
