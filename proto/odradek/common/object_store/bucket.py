"""An object store in an S3 bucket. obstore signs and sends the requests, and this module decides which answers count.

A proxy may answer in the store's place, with any status. So a file is missing only after `NoSuchKey`, and a 200 counts
if its ETag is the MD5 of the data or another request confirms it. HEAD is never used, as its errors have no code.

Uploads carry a SHA-256 checksum, which Object Lock requires. The checksum is left out if the server rejects it, or with
`AWS_REQUEST_CHECKSUM_CALCULATION=when_required`. The timeouts assume an upload speed of at least 1 Mbit/s.

A write in order is conditional on the ETag that the file has, or on its absence. Servers without such writes ignore the
condition, answer 400 or 501, or answer 412 although it holds. They get a plain upload.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable
from copy import copy
from dataclasses import dataclass
from functools import partial
from hashlib import md5
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from odradek.common.object_store.s3_failures import S3Cause, S3FailureError
from odradek.common.object_store.s3_listing import S3Listing
from odradek.common.object_store.s3_long_upload import first_answer
from odradek.common.object_store.s3_retries import S3Call, S3Retries
from odradek.common.object_store.s3_settings import S3Clients
from odradek.common.object_store.store import ArchivedFileError

if TYPE_CHECKING:
    from obstore import PutMode, PutResult

T = TypeVar("T")

_SLOW_UPLOAD_BYTES: Final = 256 * 1024
"""What an upload sends in the time of one silence, on a slow link that it shares with others and their repetitions."""
_NO_CHECKSUMS_S: Final = 3600.0
"""For how long uploads have no checksum after the server has refused it."""
_COMPARED_BYTES: Final = 64 * 1024
"""Up to this size a download is compared with its ETag, and so much of a doubtful upload is read back."""
_DENIALS_MAX: Final = 4
_CONFLICTS_MAX: Final = 4
_OF_CONDITION: Final = (S3Cause.CONDITION_FAILED, S3Cause.NO_SUCH_KEY, S3Cause.BAD_REQUEST)
"""Why a server may refuse a conditional upload, and take another."""
_MARKUP: Final = re.compile(rb"(\xef\xbb\xbf)?\s{,100}<")


@dataclass(slots=True)
class _ServerTraits:
    """What requests have shown of the server. All views of a bucket share it."""

    no_checksums_until_s: float = 0.0
    has_md5_etags: bool = True
    """False with some kinds of encryption, such as SSE-KMS."""


class _FilePart(NamedTuple):
    """Some bytes of a file, and the size of the whole."""

    data: bytes
    file_size: int


class Bucket:
    """A store in an S3 bucket, as set up by the variables `AWS_*`. Raises ValueError if one is wrong.

    `on_waiting` is told once of each reason for which a request has failed twice or hung, and is still repeated."""

    def __init__(self, bucket: str, prefix: str, on_waiting: Callable[[str], object]) -> None:
        self._clients = S3Clients(bucket, prefix)
        self._retries = S3Retries(f"s3://{bucket}/{prefix}".rstrip("/"), self._clients, on_waiting)
        self._listing = S3Listing(self._clients, self._retries)
        self._traits = _ServerTraits()
        self._check: Callable[[], None] = lambda: None

    @property
    def refuses_reads(self) -> bool:
        return self._retries.refuses_reads

    def checked(self, check: Callable[[], None]) -> Bucket:
        view = copy(self)
        view._check = check
        return view

    def read(self, name: str) -> bytes:
        return self._read(name, partial(self._get, name))

    def read_part(self, name: str, position: int, size: int) -> bytes:
        return self._read(name, partial(self._get_part, name, position, max(size, 1))).data[:size]

    def size(self, name: str) -> int:
        return self._read(name, partial(self._get_part, name, 0, 1)).file_size

    def write(self, name: str, data: bytes) -> None:
        with self._retries.call("write", name, self._check) as call:
            self._upload(name, data, "overwrite", call)

    def write_in_order(self, name: str, data: bytes) -> None:
        # The check runs between the look at the file and the upload, so the ETag is never that of a successor's write.
        with self._retries.call("write", name, self._check) as call:
            refused: PutMode = "overwrite"
            for _ in range(_CONFLICTS_MAX):
                condition = self._condition(name)
                mode: PutMode = "overwrite" if condition == refused else condition
                try:
                    self._upload(name, data, mode, call)
                except S3FailureError as failure:
                    if mode == "overwrite" or failure.cause not in _OF_CONDITION:
                        raise
                    refused = condition
                else:
                    return
            raise S3FailureError(S3Cause.UNAVAILABLE, "the file keeps changing")

    def delete(self, name: str) -> None:
        with self._retries.call("delete", name, self._check) as call:
            try:
                self._retries.repeat(call, lambda call: self._clients.for_files(call.silence_s).delete(name))
            except S3FailureError as failure:
                if failure.cause is not S3Cause.NO_SUCH_KEY:
                    raise

    def sizes(self, folder: str) -> dict[str, int]:
        with self._retries.call("list") as call:
            return self._retries.repeat(call, partial(self._listing.sizes, folder))

    def close(self) -> None:
        self._retries.close()

    def _read(self, name: str, get: Callable[[S3Call], T]) -> T:
        """Run a GET. Some stores deny a missing file to keys that may list only their prefix, so listings settle that.

        Two denials in a row, each with its listing, must agree. One listing may be short, or newer than its denial."""
        with self._retries.call("read", name) as call:
            was_listed = None
            for _ in range(_DENIALS_MAX):
                try:
                    return self._retries.repeat(call, get)
                except S3FailureError as failure:
                    if failure.cause is not S3Cause.ACCESS_DENIED:
                        raise
                    denial = failure
                is_listed = self._retries.repeat(call, partial(self._listing.size, name)) is not None
                if is_listed == was_listed:
                    raise (
                        denial if is_listed else S3FailureError(S3Cause.NO_SUCH_KEY, "there is no such file")
                    )
                was_listed = is_listed
            raise denial

    def _get(self, name: str, call: S3Call, *, is_suspect: bool = False) -> bytes:
        response = self._clients.for_files(call.silence_s).get(name)
        etag = response.meta["e_tag"]
        data = bytes(response.bytes())
        is_comparable = self._traits.has_md5_etags and len(data) <= _COMPARED_BYTES
        has_other_etag = is_comparable and not _is_md5_of(data, etag)
        # No file of ours is markup, and a store always sends an ETag. But a damaged file must reach the caller.
        if is_suspect or _MARKUP.match(data) or not etag:
            self._confirm_download(name, data, call)
        elif has_other_etag:
            self._confirm_download(name, data, call)
            self._traits.has_md5_etags = False
        return data

    def _confirm_download(self, name: str, data: bytes, call: S3Call) -> None:
        if not self._listing.shows(name, len(data), call):
            said = " ".join(data[:120].decode(errors="replace").split())
            raise S3FailureError(
                S3Cause.UNAVAILABLE, f"the server answers 200, but not with the file: {said!r}"
            )

    def _get_part(self, name: str, position: int, size: int, call: S3Call) -> _FilePart:
        client = self._clients.for_files(call.silence_s)
        try:
            response = client.get(name, options={"range": (position, position + size)})
            file_size = response.meta["size"]
            return _FilePart(bytes(response.bytes()), file_size)
        except Exception as error:
            cause = self._retries.explain(error).cause
            if cause is S3Cause.BEYOND_THE_END:
                return _FilePart(b"", 0)  # the size is only used for position 0
            if cause is not S3Cause.RANGE_IGNORED:
                raise
        data = self._get(name, call, is_suspect=True)  # a proxy's page ignores the range too
        return _FilePart(data[position : position + size], len(data))

    def _condition(self, name: str) -> PutMode:
        """Return the mode of an upload that succeeds only while the file stays as it is."""
        try:
            return {"e_tag": self._read(name, partial(self._get_etag, name))}
        except FileNotFoundError:
            return "create"
        except ArchivedFileError:  # it tells no ETag, and must be replaced
            return "overwrite"

    def _get_etag(self, name: str, call: S3Call) -> str:
        if etag := self._clients.for_files(call.silence_s).get(name).meta["e_tag"]:
            return etag
        raise S3FailureError(S3Cause.UNAVAILABLE, "the server answers 200, but without an ETag")

    def _upload(self, name: str, data: bytes, mode: PutMode, call: S3Call) -> None:
        refusals = []
        for with_checksum in self._checksum_choices():
            try:
                self._retries.repeat(call, partial(self._put, name, data, mode, with_checksum))
            except S3FailureError as failure:
                if failure.cause is not S3Cause.BAD_REQUEST:
                    raise
                refusals.append(failure)
                continue
            if refusals:
                until_s = 0.0 if with_checksum else time.monotonic() + _NO_CHECKSUMS_S
                self._traits.no_checksums_until_s = until_s
            return
        raise refusals[0]

    def _checksum_choices(self) -> tuple[bool, ...]:
        """Return whether to send the checksum, for a first upload and for those after a 400 or a 501.

        Object Lock needs it, and some servers refuse it, each in words of its own. One refusal may be chance."""
        if not self._clients.wants_checksums:
            return (False,)
        if time.monotonic() < self._traits.no_checksums_until_s:
            return (False, True)
        return (True, True, False)

    def _put(self, name: str, data: bytes, mode: PutMode, with_checksum: bool, call: S3Call) -> None:
        def send(silence_s: float) -> Awaitable[PutResult]:
            client = self._clients.for_files(silence_s, with_checksum=with_checksum)
            return client.put_async(name, data, mode=mode, use_multipart=False)

        if extensions := len(data) // _SLOW_UPLOAD_BYTES:
            patient = partial(send, call.upload_silence_s(extensions))
            brief = partial(send, call.upload_silence_s(0))
            before_repeat = partial(self._retries.before_repeat, call)
            result = asyncio.run(first_answer(patient, brief, call.longest_silence_s, before_repeat))
        else:
            client = self._clients.for_files(call.silence_s, with_checksum=with_checksum)
            result = client.put(name, data, mode=mode, use_multipart=False)
        if not _is_md5_of(data, result["e_tag"]):
            self._confirm_upload(name, data, call)

    def _confirm_upload(self, name: str, data: bytes, call: S3Call) -> None:
        unconfirmed = "the server answers 200, but does not have the file"
        try:
            stored = self._get_part(name, 0, _COMPARED_BYTES, call)
        except Exception as error:
            raise S3FailureError(
                S3Cause.UNAVAILABLE, f"{unconfirmed}: {self._retries.explain(error)}"
            ) from None
        if stored != _FilePart(data[:_COMPARED_BYTES], len(data)):
            raise S3FailureError(S3Cause.UNAVAILABLE, unconfirmed)


def _is_md5_of(data: bytes, etag: str | None) -> bool:
    return md5(data, usedforsecurity=False).hexdigest() in (etag or "").lower()
