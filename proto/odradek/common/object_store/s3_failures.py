"""Finds the cause in an error of obstore, and says whether another attempt may succeed.

obstore's classes of errors follow the status alone, so that a proxy's 404 is a missing file. The rest is only in their
text: a summary, and a dump of the chain of causes.
"""

from __future__ import annotations

import errno
import html
import os
import re
from enum import Enum, auto
from typing import Final

from odradek.common.object_store.store import ArchivedFileError, StoreUnavailableError, WrongKeysError


class S3Cause(Enum):
    """Why a request has failed."""

    UNAVAILABLE = auto()
    TIMEOUT = auto()
    EXPIRED_ROLE = auto()
    NO_SUCH_KEY = auto()
    ARCHIVED = auto()
    ACCESS_DENIED = auto()
    """Some stores also say this of a missing file."""
    FORBIDDEN = auto()
    """Any other 403, such as that of a quota or a proxy."""
    WRONG_KEYS = auto()
    BAD_REQUEST = auto()
    CONDITION_FAILED = auto()
    BEYOND_THE_END = auto()
    RANGE_IGNORED = auto()
    OTHER = auto()


_PASSING: Final = (S3Cause.UNAVAILABLE, S3Cause.TIMEOUT, S3Cause.EXPIRED_ROLE)
_ERRNOS: Final = {
    S3Cause.NO_SUCH_KEY: errno.ENOENT,
    S3Cause.ACCESS_DENIED: errno.EACCES,
    S3Cause.FORBIDDEN: errno.EACCES,
    S3Cause.BAD_REQUEST: errno.EINVAL,
}
_BY_STATUS: Final = {
    400: S3Cause.BAD_REQUEST,
    401: S3Cause.WRONG_KEYS,
    403: S3Cause.FORBIDDEN,
    404: S3Cause.UNAVAILABLE,  # a proxy whose store is away
    408: S3Cause.UNAVAILABLE,
    412: S3Cause.CONDITION_FAILED,
    416: S3Cause.BEYOND_THE_END,
    429: S3Cause.UNAVAILABLE,
    499: S3Cause.UNAVAILABLE,
    501: S3Cause.BAD_REQUEST,
    505: S3Cause.OTHER,
    507: S3Cause.OTHER,
}
_THROTTLING: Final = re.compile(r"SlowDown|Throttl|TooManyRequest|Request(Limit|Bytes)Exceed|RateLimit")
"""Most stores throttle with 429 or 503. These are parts of the codes, for those that use another status."""
_PASSING_CODES: Final = (
    "BadDigest",
    "ClientDisconnect",
    "ConditionalRequestConflict",
    "ExpiredRequest",  # R2's word for a signature that is too old
    "IDPCommunicationError",
    "IncompleteBody",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "RequestTimeTooSkewed",  # also for a request that was held up after it was signed
    "ServiceUnavailable",
    "XAmzContentChecksumMismatch",
    "XAmzContentSHA256Mismatch",
)
_EXPIRED_CODES: Final = ("ExpiredToken", "TokenRefreshRequired")
_WRONG_KEYS_CODES: Final = (
    *_EXPIRED_CODES,
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidToken",
    "InvalidTokenId",
    "SignatureDoesNotMatch",
)
_WRONG_KEYS_MESSAGE: Final = re.compile(
    r"Credential access key has length|^X-Amz-Security-Token$|^Forbidden: (No such key|Invalid signature)"
)
"""R2 and Garage have no codes of their own for these."""
_UNUSABLE_RESPONSE: Final = re.compile(
    r"(?i)invalid \w+ response|header missing|content-range|content-length|requested .* got|error decoding"
)
_CERTIFICATE_ADVICE: Final = {
    "UnknownIssuer": ": set AWS_CA_BUNDLE to the file of its authority",
    "CaUsedAsEndEntity": ": a server's own certificate needs basicConstraints=CA:FALSE",
}


class S3FailureError(Exception):
    """A failed request, before it is known whether the call ends with it."""

    def __init__(self, cause: S3Cause, text: str) -> None:
        super().__init__(text)
        self.cause = cause

    @property
    def may_pass(self) -> bool:
        return self.cause in _PASSING

    def as_os_error(self, verb: str, url: str) -> OSError:
        text = f"cannot {verb}: {self}"
        if self.may_pass:
            return StoreUnavailableError(errno.EIO, text, url)
        if self.cause is S3Cause.WRONG_KEYS:
            return WrongKeysError(errno.EACCES, text, url)
        if self.cause is S3Cause.ARCHIVED:
            return ArchivedFileError(errno.EPROTO, text, url)
        # This answer says nothing of a folder or of a new file.
        if self.cause is S3Cause.NO_SUCH_KEY and verb != "read":
            return OSError(errno.EPROTO, text, url)
        return OSError(_ERRNOS.get(self.cause, errno.EPROTO), text, url)


def explain(error: Exception, *, has_role: bool, had_credentials: bool) -> S3FailureError:
    """Explain an error. `had_credentials` says that an earlier request has reached the store."""
    if isinstance(error, S3FailureError):
        return error
    summary, _, dump = str(error).partition("\n\nDebug source:")
    causes = " ".join(dump.split())
    url = _find(r"Error performing [A-Z]+ (\S+)", summary)
    server = _find(r"(https?://[^/]+)", url) or "the server"
    status = _find(r"status code: (\d{3}[^:]*)", summary)
    if status:
        failure = _refusal(server, status, summary, has_role=has_role)
    elif "HTTP error" in summary:
        failure = _broken_connection(server, causes)
    else:
        failure = _other_failure(server, summary)
    if not has_role:
        return failure
    if re.search(r"/latest/(api/token|meta-data/)", url):
        # Elsewhere than on an instance nothing takes the connection, and an instance without a role answers 404.
        is_slow = failure.cause is S3Cause.TIMEOUT and "Connect" not in causes
        is_busy = status[:3] not in ("", "404")
        if not (had_credentials or (failure.may_pass and (is_slow or is_busy))):
            unset = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"
            return S3FailureError(
                S3Cause.WRONG_KEYS, f"{unset}, and no role of the instance was found: {failure}"
            )
        return _of_role("the instance's role", failure)
    if "Error performing POST" in summary:  # the store itself never gets one
        # STS also says this when it cannot get the keys of the token's issuer, so Amazon's SDKs try again.
        if had_credentials and _element("Code", summary) == "InvalidIdentityToken":
            failure = S3FailureError(S3Cause.UNAVAILABLE, str(failure))
        return _of_role("AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE", failure)
    if _is_of_container(url):
        return _of_role("the container's role", failure)
    return failure


def _is_of_container(url: str) -> bool:
    paths = [os.environ.get(f"AWS_CONTAINER_CREDENTIALS_{kind}_URI") for kind in ("FULL", "RELATIVE")]
    return any(path and url.rstrip("/").endswith(path.rstrip("/")) for path in paths)


def _of_role(source: str, failure: S3FailureError) -> S3FailureError:
    cause = failure.cause if failure.may_pass else S3Cause.WRONG_KEYS
    return S3FailureError(cause, f"got no credentials for {source}: {failure}")


def _refusal(server: str, status: str, body: str, *, has_role: bool) -> S3FailureError:
    code = _element("Code", body)
    message = _element("Message", body)
    region = _element("Region", body)
    if code:
        text = f"{message or status} ({code}, HTTP {status[:3]})"
    else:  # from a proxy, whose text is shown unless it is a page
        said = message or _find(r"status code: [^:]*: ([^<\r\n]{,200})", body)
        text = f"{server} answers {status}: {said}".rstrip(": ")
    cause = _cause_of(int(status[:3]), code, message)
    if has_role and code in _EXPIRED_CODES:
        cause = S3Cause.EXPIRED_ROLE
    elif cause is S3Cause.WRONG_KEYS:
        text += f": check {_source_of_keys(has_role=has_role)}"
    elif code == "RequestTimeTooSkewed":
        text += ": check this machine's clock"
    elif region and code == "AuthorizationHeaderMalformed":
        text += f": set AWS_REGION={region}"
    return S3FailureError(cause, text)


def _cause_of(status: int, code: str, message: str) -> S3Cause:
    if code in _PASSING_CODES or _THROTTLING.search(code):
        return S3Cause.UNAVAILABLE
    if code in _WRONG_KEYS_CODES or _WRONG_KEYS_MESSAGE.search(message):
        return S3Cause.WRONG_KEYS
    if code == "NoSuchBucket":
        return S3Cause.OTHER
    if code == "InvalidObjectState":
        return S3Cause.ARCHIVED
    if (status, code) == (404, "NoSuchKey"):
        return S3Cause.NO_SUCH_KEY
    if (status, code) == (403, "AccessDenied"):
        return S3Cause.ACCESS_DENIED
    return _BY_STATUS.get(status, S3Cause.UNAVAILABLE if status >= 500 else S3Cause.OTHER)


def _source_of_keys(*, has_role: bool) -> str:
    if has_role:
        return "the role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    if "AWS_SESSION_TOKEN" in os.environ:
        return "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN"
    return "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"


def _broken_connection(server: str, causes: str) -> S3FailureError:
    if fault := _find(r"InvalidCertificate\( (?:Other\w*\( )*(\w+?)(?:Context)?\b", causes):
        advice = _CERTIFICATE_ADVICE.get(fault, "")
        return S3FailureError(S3Cause.OTHER, f"the certificate of {server} is not trusted ({fault}){advice}")
    if "InvalidContentType" in causes:
        return S3FailureError(S3Cause.OTHER, f"{server} does not speak TLS: check the port, or use http://")
    if "TimedOut" in causes or "kind: Timeout" in causes:
        return S3FailureError(S3Cause.TIMEOUT, f"the request to {server} timed out")
    if "Incomplete" in causes:
        text = f"{server} closed the connection before its response was complete"
        return S3FailureError(S3Cause.UNAVAILABLE, text)
    reasons = re.findall(r'(?:message|error): "(.*?)"', causes) or re.findall(r"\w+", causes) or ["no reason"]
    return S3FailureError(S3Cause.UNAVAILABLE, f"the connection to {server} failed: {reasons[-1]}")


def _other_failure(server: str, summary: str) -> S3FailureError:
    text = summary.partition("\n")[0].removeprefix("Generic S3 error: ")
    if "redirect without LOCATION" in summary:
        return S3FailureError(S3Cause.OTHER, f"the bucket is not in the region of {server}: set AWS_REGION")
    if "non-partial response" in summary:
        return S3FailureError(S3Cause.RANGE_IGNORED, text)
    if _UNUSABLE_RESPONSE.search(text):
        return S3FailureError(S3Cause.UNAVAILABLE, f"the response is cut off, or is not the store's: {text}")
    return S3FailureError(S3Cause.OTHER, text)


def _element(tag: str, body: str) -> str:
    return " ".join(html.unescape(_find(f"<{tag}>(.*?)</{tag}>", body)).split())


def _find(pattern: str, text: str) -> str:
    found = re.search(pattern, text, re.DOTALL)
    return found[1] if found else ""
