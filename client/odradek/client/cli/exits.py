"""The exit codes of the `odradek` command, and the mapping from errors to them.

Scripts rely on the numbers, so they never change."""

from __future__ import annotations

from typing import Final

from odradek.client.connecting.errors import SettingsError, UnknownProfileError

OK: Final = 0
FAILED: Final = 1
USAGE: Final = 2
NOT_FOUND: Final = 3
UNREACHABLE: Final = 4
PARTLY: Final = 5
DENIED: Final = 6
INTERRUPTED: Final = 130

#: The text about exit codes in `--help`.
EXPLANATION: Final = (
    "exit codes: 0 success, 1 failure, 2 wrong usage, 3 not found, 4 cluster not reachable,\n"
    "5 partial failure, 6 authentication, TLS or permission failure, 130 Ctrl-C"
)

_NOT_FOUND_REASONS: Final = frozenset(
    {
        "UNKNOWN_TOPIC_OR_PARTITION",
        "UNKNOWN_TOPIC_ID",
        "GROUP_ID_NOT_FOUND",
        "UNKNOWN_MEMBER_ID",
        "TRANSACTIONAL_ID_NOT_FOUND",
        "BROKER_ID_NOT_REGISTERED",
        "RESOURCE_NOT_FOUND",
        "NOT_FOUND",
    }
)


class CommandError(Exception):
    """A command has failed. It carries a one-line message and the exit code."""

    def __init__(self, message: str, exit_code: int = FAILED) -> None:
        super().__init__(message)
        self.exit_code = exit_code


def usage(message: str) -> CommandError:
    return CommandError(message, USAGE)


def describe(error: Exception) -> tuple[int, str] | None:
    """Return the exit code and message for an expected error; None for one that only a bug raises."""
    if isinstance(error, CommandError):
        return error.exit_code, str(error)
    if isinstance(error, SettingsError):
        return NOT_FOUND if isinstance(error, UnknownProfileError) else USAGE, str(error)
    from odradek.client.errors import AccessDeniedError, NodeUnavailableError, OdradekError

    if isinstance(error, NodeUnavailableError):
        # A reason other than UNAVAILABLE means that a node answered, but found no leader or controller.
        is_silence = error.reason == "UNAVAILABLE"
        said = (
            f"cannot reach the cluster: {error.message}"
            if is_silence
            else f"{error.message} ({error.reason})"
        )
        return UNREACHABLE, said
    if isinstance(error, OdradekError):
        code = NOT_FOUND if error.reason in _NOT_FOUND_REASONS else FAILED
        code = USAGE if error.reason == "INVALID_URL" else code
        code = DENIED if isinstance(error, AccessDeniedError) else code
        return code, f"{error.message} ({error.reason})" if error.message else error.reason
    if isinstance(error, UnicodeEncodeError):
        # Only a command-line argument can hold text that cannot be encoded.
        return USAGE, f"{error.object!a} is not UTF-8"
    if isinstance(error, OSError):
        return FAILED, f"{error.filename}: {error.strerror}" if error.filename else str(error)
    return None


def worst(codes: list[int]) -> int:
    """Combine the exit codes of several operations: their common code if they agree, else PARTLY."""
    different = set(codes)
    if not different:
        return OK
    return different.pop() if len(different) == 1 else PARTLY
