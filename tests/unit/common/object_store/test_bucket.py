"""A bucket that is busy or silent, or stands behind a proxy that answers in its place."""

# ruff: noqa: F811

import base64
import errno
import hashlib
import threading
from types import SimpleNamespace

import pytest
from tests.support.fake_s3 import LOCATION, in_turn, quick_clock, refusal, s3  # noqa: F401

from odradek.common.object_store import bucket, s3_retries
from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import ArchivedFileError, StoreUnavailableError

PROXY_404 = (404, b"404 page not found\n")
DENIED = refusal(403, "AccessDenied")
EMPTY_LISTING = (200, b"<ListBucketResult></ListBucketResult>")
PAGE = b"<html>back soon</html>"
CALLS = {
    "read": lambda store: store.read("f/a"),
    "read_part": lambda store: store.read_part("f/a", 1, 1),
    "size": lambda store: store.size("f/a"),
    "write": lambda store: store.write("f/a", b"new"),
    "delete": lambda store: store.delete("f/a"),
    "sizes": lambda store: store.sizes("f"),
}


def ci(*values):
    return pytest.param(*values, marks=pytest.mark.ci)


@pytest.mark.ci
@pytest.mark.parametrize(
    "fault", [refusal(503, "SlowDown"), refusal(400, "RequestTimeout"), (429, b""), "drop"]
)
def test_a_request_is_repeated_for_a_minute(s3, monkeypatch, fault):
    attempts, notes = [], []
    monkeypatch.setattr(s3_retries, "time", SimpleNamespace(monotonic=lambda: 5 * len(attempts)))
    s3.fault = lambda one: attempts.append(one) or fault
    store = open_store(LOCATION, notes.append)
    with pytest.raises(StoreUnavailableError, match="gave up after attempt 13"):
        store.write("a", b"a")
    assert len(notes) == 1


@pytest.mark.parametrize(
    ("fault", "is_refusal"),
    [(refusal(503, "SlowDown"), True), pytest.param("hang", False, marks=pytest.mark.ci)],
)
def test_a_read_that_is_refused_is_told_from_a_slow_one(s3, monkeypatch, fault, is_refusal):
    monkeypatch.setattr(s3_retries, "SILENCE_S", 30 if is_refusal else 0.2)
    store, seen = open_store(LOCATION), []
    store.write("a", b"abc")
    s3.fault = lambda _: seen.append(store.refuses_reads) or (fault if len(seen) == 1 else None)
    assert store.read_part("a", 1, 2) == b"bc"
    assert (seen[:2], store.refuses_reads) == ([False, is_refusal], False)


def test_a_silent_read_is_repeated_before_a_command_gives_up_and_then_gets_more_time():
    waits_s = [s3_retries.S3Call("read", lambda: None, timeouts=count).silence_s for count in range(4)]
    assert waits_s == [15, 30, 50, 50]
    assert s3_retries.S3Call("write", lambda: None).silence_s == 30


def test_closing_ends_a_request_that_hangs(s3):
    store, ended = open_store(LOCATION), threading.Event()
    s3.fault = lambda _: store.close() or ended.wait(30)
    with pytest.raises(OSError, match="the command has ended"):
        store.write("a", b"a")
    ended.set()


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["hang", "stall"])
def test_a_request_that_hangs_is_repeated(s3, monkeypatch, fault):
    monkeypatch.setattr(s3_retries, "SILENCE_S", 0.2)
    seen, notes = set(), []
    s3.fault = lambda one: None if one.requestline in seen else seen.add(one.requestline) or fault
    store = open_store(LOCATION, notes.append)
    store.write("f/a", b"abc")
    assert (store.read("f/a"), store.sizes("f")) == (b"abc", {"f/a": 3})
    store.delete("f/a")
    assert not s3.files and "timed out" in notes[0]


@pytest.mark.ci
@pytest.mark.parametrize(("size", "delay_s"), [(8 << 20, 0.8), (1, 0.25)])
def test_a_slow_upload_gets_more_time(s3, monkeypatch, size, delay_s):
    monkeypatch.setattr(s3_retries, "SILENCE_S", 0.2)
    s3.fault = lambda _: threading.Event().wait(delay_s)
    open_store(LOCATION).write("a", bytes(size))


@pytest.mark.ci
def test_a_large_upload_is_repeated_beside_its_first_attempt_which_then_ends(s3, monkeypatch):
    def hang_twice(request):
        attempts.append(request)
        if len(attempts) % 3 == 1:
            request.rfile.read(1)
            closed.release()
            return "drop"
        return "hang" if len(attempts) % 3 == 2 else None

    monkeypatch.setattr(s3_retries, "SILENCE_S", 0.2)
    monkeypatch.setattr(s3_retries.S3Call, "upload_silence_s", lambda _, extensions: 600)
    attempts, notes, closed = [], [], threading.Semaphore(0)
    s3.fault = hang_twice
    store = open_store(LOCATION, notes.append)
    for name in "ab":
        store.write(name, bytes(1 << 20))
        assert closed.acquire(timeout=30)
    assert s3.files.keys() == {"a", "b"} and "sending it again" in notes[0]


@pytest.mark.ci
def test_a_large_upload_is_not_repeated_after_its_check_has_failed(s3, monkeypatch):
    def check():
        checks.append(1)
        if len(checks) > 1:
            raise OSError(errno.EBUSY, "the lock is lost")

    monkeypatch.setattr(s3_retries, "SILENCE_S", 0.2)
    checks, s3.fault = [], lambda _: "hang"
    with pytest.raises(StoreUnavailableError, match=r"the lock is lost.*may have taken effect"):
        open_store(LOCATION).checked(check).write("a", bytes(8 << 20))
    assert len(s3.requests) <= 1


@pytest.mark.ci
def test_a_large_upload_to_a_store_that_hangs_ends_with_its_first_attempt(s3, monkeypatch):
    monkeypatch.setattr(s3_retries, "SILENCE_S", 0.1)
    s3.fault = lambda _: "hang"
    with pytest.raises(StoreUnavailableError, match="timed out: "):
        open_store(LOCATION).write("a", bytes(2 << 20))


def test_an_upload_has_a_checksum_unless_that_is_turned_off(s3, monkeypatch):
    sent = []
    s3.fault = lambda one: sent.append(one.headers["x-amz-checksum-sha256"])
    open_store(LOCATION).write("a", b"a")
    monkeypatch.setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")
    open_store(LOCATION).write("a", b"a")
    assert sent == [base64.b64encode(hashlib.sha256(b"a").digest()).decode(), None]


@pytest.mark.parametrize("fault", [refusal(400, "InvalidArgument"), refusal(501, "NotImplemented")])
def test_a_server_that_refuses_checksums_gets_none(s3, fault):
    store, refused = open_store(LOCATION), []
    s3.fault = lambda one: refusal(400, "Full" if one.headers["x-amz-checksum-sha256"] else "NeedsChecksum")
    with pytest.raises(OSError, match="Full"):
        store.write("a", b"a")
    s3.fault = lambda one: one.headers["x-amz-checksum-sha256"] and (refused.append(one) or fault)
    for name in "ab":
        store.write(name, b"a")
    assert (len(s3.files), len(refused)) == (2, 2)


@pytest.mark.parametrize(
    "faults",
    [[refusal(400, "IncompleteBody")] * 3, [refusal(400, "Unheard")], ci([(400, b"")])],
    ids=["known", "unknown", "of a proxy"],
)
def test_a_passing_400_leaves_checksums_on(s3, faults):
    store, sent, fault = open_store(LOCATION), [], in_turn(*faults)
    s3.fault = lambda one: sent.append(one.headers["x-amz-checksum-sha256"]) or fault(one)
    for name in "ab":
        store.write(name, b"a")
    assert len(sent) == len(faults) + 2 and all(sent)


@pytest.mark.ci
@pytest.mark.parametrize("reason", ["an hour has passed", "the server needs them"])
def test_checksums_come_back_for_all_views(s3, monkeypatch, reason):
    store, sent = open_store(LOCATION), []
    s3.fault = in_turn(*[refusal(400, "Unheard")] * 2)
    store.checked(lambda: None).write("a", b"a")
    s3.fault = lambda one: sent.append(bool(one.headers["x-amz-checksum-sha256"]))
    store.write("a", b"a")
    if reason == "an hour has passed":
        later_s = bucket.time.monotonic() + 3601
        monkeypatch.setattr(bucket, "time", SimpleNamespace(monotonic=lambda: later_s))
    else:
        record, s3.fault = s3.fault, in_turn(refusal(400, "InvalidRequest"))
        store.write("a", b"a")
        s3.fault = record
    store.checked(lambda: None).write("a", b"a")
    assert sent == [False, True]


def test_an_ordinary_call_takes_one_request(s3):
    store = open_store(LOCATION)
    for name in "write", "read", "read_part", "size", "delete":
        CALLS[name](store)
    with pytest.raises(FileNotFoundError):
        store.size("f/a")
    assert s3.requests == ["PUT", "GET", "GET", "GET", "DELETE", "GET"]


def test_a_404_of_a_proxy_is_repeated_and_quoted(s3, quick_clock):
    store = open_store(LOCATION)
    s3.fault = lambda _: PROXY_404
    for call in CALLS.values():
        with pytest.raises(StoreUnavailableError, match="404 page not found; gave up after attempt 4"):
            call(store)
    s3.files["f/a"], s3.fault = b"old", in_turn(PROXY_404)
    store.delete("f/a")
    assert not s3.files


def test_a_missing_bucket_is_no_missing_file(s3):
    store = open_store(LOCATION)
    s3.fault = lambda _: refusal(404, "NoSuchBucket")
    for call in CALLS.values():
        with pytest.raises(OSError, match="NoSuchBucket") as raised:
            call(store)
        assert raised.type is OSError
    assert len(s3.requests) == len(CALLS)


@pytest.mark.ci
def test_no_such_key_counts_only_for_a_file_that_is_read_or_deleted(s3):
    store = open_store(LOCATION)
    s3.fault = lambda _: refusal(404, "NoSuchKey")
    store.delete("f/a")
    for name in "write", "sizes":
        with pytest.raises(OSError, match="NoSuchKey") as raised:
            CALLS[name](store)
        assert raised.type is OSError


@pytest.mark.ci
@pytest.mark.parametrize(
    "answer",
    [
        (200, PAGE),
        ci((200, PAGE, {"ETag": hashlib.md5(PAGE).hexdigest()})),
        ci(refusal(200, "InternalError")),
        ci((200, b"")),
        ci((200, b'{"error": "no upstream"}', {"ETag": "1"})),
    ],
    ids=["page", "page with its MD5", "error", "nothing", "JSON"],
)
def test_a_200_without_the_file_is_no_answer(s3, quick_clock, answer):
    store = open_store(LOCATION)
    s3.files["f/a"] = b"old"
    s3.fault = lambda _: answer
    for name in "read", "read_part", "size", "write":
        with pytest.raises(StoreUnavailableError):
            CALLS[name](store)
    s3.fault = in_turn(answer)
    assert store.read("f/a") == b"old"
    s3.fault = in_turn(answer)
    store.write("f/a", b"new")
    assert s3.files == {"f/a": b"new"}


@pytest.mark.parametrize("name", ["top", ci("f/a")])
def test_a_stored_page_is_returned(s3, name):
    s3.files[name] = PAGE
    assert open_store(LOCATION).read(name) == PAGE


@pytest.mark.ci
def test_etags_of_an_encrypted_bucket_cost_one_request_for_each_write(s3):
    store = open_store(LOCATION)
    s3.etag = lambda _: "0" * 32
    store.write("a", b"a")
    assert [store.read("a"), store.read("a")] == [b"a", b"a"]
    assert s3.requests == ["PUT", "GET", "GET", "LIST", "GET"]
    for data in b"", bytes(100_000):
        store.write("a", data)


@pytest.mark.ci
def test_a_text_of_a_proxy_is_no_part_of_a_file_in_an_encrypted_bucket(s3, quick_clock):
    store = open_store(LOCATION)
    s3.files["f/a"] = b"old"
    s3.etag = lambda _: "0" * 32
    store.read("f/a")
    s3.fault = lambda _: (200, b'{"error": "no upstream"}', {"ETag": "1"})
    with pytest.raises(StoreUnavailableError):
        store.read_part("f/a", 0, 3)


@pytest.mark.ci
def test_a_server_may_ignore_ranges(s3):
    store = open_store(LOCATION)
    s3.files["a"] = b"abc"
    s3.fault = lambda one: one.verb == "GET" and (200, b"abc", {"ETag": s3.etag(b"abc")})
    assert (store.size("a"), store.read_part("a", 1, 1), store.read_part("a", 5, 1)) == (3, b"b", b"")


@pytest.mark.parametrize("name", ["catalog.json", "records/b.log"])
def test_a_denied_file_is_missing_if_listings_lack_it(s3, name):
    store = open_store(LOCATION)
    s3.files = {f"records/{letter}.log": b"" for letter in "acdefgh"}
    s3.page_files = 2
    s3.fault = lambda one: one.verb == "GET" and DENIED
    for call in store.read, store.size:
        s3.requests.clear()
        with pytest.raises(FileNotFoundError):
            call(name)
        assert s3.requests == ["GET", "LIST"] * 2


@pytest.mark.ci
@pytest.mark.parametrize("name", ["catalog.json", "records/b.log"])
@pytest.mark.parametrize(
    "listings",
    [[], [EMPTY_LISTING], [None, EMPTY_LISTING], [DENIED]],
    ids=["true", "first", "second", "denied"],
)
def test_a_denied_file_that_exists_is_never_missing(s3, name, listings):
    s3.files[name], listing = b"a", in_turn(*listings)
    s3.fault = lambda one: listing(one) if one.verb == "LIST" else DENIED
    with pytest.raises(PermissionError, match="AccessDenied"):
        open_store(LOCATION).read(name)


@pytest.mark.ci
def test_a_file_that_appears_after_its_denial_is_read(s3):
    s3.files["a"], s3.fault = b"a", in_turn(DENIED, EMPTY_LISTING, DENIED)
    assert open_store(LOCATION).read("a") == b"a"


@pytest.mark.ci
def test_an_archived_file_has_an_error_of_its_own(s3):
    s3.fault = lambda _: refusal(403, "InvalidObjectState")
    with pytest.raises(ArchivedFileError):
        open_store(LOCATION).read("a")


@pytest.mark.ci
@pytest.mark.parametrize("answer", [refusal(404, "NoSuchBucket"), (407, b"")])
def test_an_unknown_refusal_does_not_look_like_a_bad_sector(s3, answer):
    s3.fault = lambda _: answer
    with pytest.raises(OSError, match=str(answer[0])) as raised:
        open_store(LOCATION).read("a")
    assert raised.value.errno != errno.EIO


@pytest.mark.ci
def test_a_403_of_a_proxy_is_no_missing_file(s3):
    s3.fault = lambda one: one.verb == "GET" and (403, PAGE)
    with pytest.raises(PermissionError):
        open_store(LOCATION).read("a")


@pytest.mark.ci
def test_throttling_and_a_late_request_are_repeated(s3):
    store = open_store(LOCATION)
    for fault in (
        refusal(503, "SlowDownWrite"),
        refusal(429, "TooManyRequests"),
        refusal(400, "Throttling"),
        refusal(403, "RequestLimitExceeded"),
        refusal(409, "OperationAborted"),
        refusal(403, "RequestTimeTooSkewed"),
        refusal(400, "ExpiredRequest"),
        (408, b""),
    ):
        s3.fault = in_turn(*[fault] * 4)
        store.write("a", b"a")


def test_a_refused_write_may_have_happened_after_an_attempt_without_answer(s3):
    store = open_store(LOCATION)
    s3.fault = in_turn("drop", DENIED, DENIED)
    with pytest.raises(StoreUnavailableError, match=r"AccessDenied.*may have taken effect"):
        store.write("a", b"a")
    with pytest.raises(PermissionError):
        store.write("a", b"a")


@pytest.mark.ci
def test_a_write_may_have_happened_if_its_second_check_fails(s3):
    store = open_store(LOCATION)
    s3.files["lock"] = b"a"
    s3.fault = in_turn(None, "drop", refusal(401, "Unauthorized"))
    with pytest.raises(StoreUnavailableError, match=r"Unauthorized.*may have taken effect"):
        store.checked(lambda: store.read("lock")).write("a", b"a")


def is_conditional(request):
    return request.verb == "PUT" and ("If-Match" in request.headers or "If-None-Match" in request.headers)


@pytest.mark.parametrize("files", [{}, {"f/a": b"earlier"}])
def test_a_write_in_order_that_arrives_late_is_refused(s3, files):
    def hold_up(request):
        if request.verb == "PUT" and not late:
            late.append(request)
            return "drop"
        return None

    late = []
    s3.files |= files
    s3.fault = hold_up
    store = open_store(LOCATION)
    store.write_in_order("f/a", b"first")
    store.write_in_order("f/a", b"second")
    assert late[0].answer()[0] == 412
    assert s3.files == {"f/a": b"second"}


@pytest.mark.parametrize("change", [ci({}), {"f/a": b"late"}])
@pytest.mark.parametrize("fault", [None, ci(refusal(409, "ConditionalRequestConflict"))])
def test_a_write_in_order_stays_conditional_if_the_file_changes_meanwhile(s3, change, fault):
    def change_once(request):
        if request.verb != "PUT":
            return None
        conditional.append(is_conditional(request))
        if len(conditional) > 1:
            return None
        s3.files = dict(change)
        return fault

    conditional = []
    s3.files["f/a"] = b"earlier"
    s3.fault = change_once
    open_store(LOCATION).write_in_order("f/a", b"new")
    assert s3.files == {"f/a": b"new"}
    assert len(conditional) > 1 and all(conditional)


@pytest.mark.parametrize(
    "answer",
    [
        refusal(501, "NotImplemented"),
        ci(refusal(400, "InvalidArgument")),
        ci(refusal(412, "PreconditionFailed")),
    ],
)
def test_a_server_without_conditional_writes_gets_plain_ones(s3, answer):
    s3.fault = lambda request: answer if is_conditional(request) else None
    store = open_store(LOCATION)
    for data in b"first", b"second":
        store.write_in_order("f/a", data)
        assert s3.files == {"f/a": data}
