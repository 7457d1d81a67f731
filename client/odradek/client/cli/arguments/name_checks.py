"""Finds likely mistakes in the names of ACLs, quotas and users before a command stores them.

The cluster stores any name, as Kafka does, and matches it exactly. So a DENY ACL with a mistyped name protects nothing,
and no error would reveal that.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator
from ipaddress import IPv6Address, ip_network
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.client.cli import exits
from odradek.client.cli.output.printing import complain

if TYPE_CHECKING:
    from odradek.client.descriptions import Acl

USER_TYPE: Final = "User:"
_WARNINGS_MAX: Final = 10
_TOPIC: Final = re.compile(r"[A-Za-z0-9._-]{1,249}")
_IMPORT_PATH: Final = re.compile(r"[\w.:-]*/[\w.:/-]*")
"""The subject of a file that schemas import, such as shop/money.proto. The registry checks it as a topic."""
_HOST_NAME: Final = re.compile(r"(?![0-9.]*$)[\w.-]+")
_PATTERN: Final = re.compile(r"^\^|\.\+|[?%$]$|\[\w-\w\]")
_QUOTES: Final = "'\"`\u2018\u2019\u201c\u201d"
_ODD_SUBJECT: Final = re.compile(r"^/\w+=|(?<!\\), +\w+ *=|^\w+ += |^(cn|ou|o|dc|c)=")
"""Matches a certificate subject as OpenSSL, keytool or LDAP tools print it, which is not Kafka's form."""


class NameProblem(NamedTuple):
    """A likely mistake in an ACL, quota or user name. With `is_certain` it is an error, otherwise only a warning."""

    text: str
    is_certain: bool = False


def refuse_or_warn(problems: Iterable[NameProblem | None]) -> None:
    """Raise CommandError for the first problem that is certain, or else print all as warnings."""
    found = list(filter(None, problems))
    for one in found:
        if one.is_certain:
            raise exits.usage(f"nothing was changed: {one.text}")
    warn(found)


def warn(problems: Iterable[NameProblem | None]) -> None:
    texts = list(dict.fromkeys(one.text for one in problems if one))
    for text in texts[:_WARNINGS_MAX]:
        complain(f"warning: {text}")
    if len(texts) > _WARNINGS_MAX:
        complain(f"warning: {len(texts) - _WARNINGS_MAX} more of this kind")


def check_acl(acl: Acl) -> Iterator[NameProblem]:
    resource = _check_resource(acl.resource_type, acl.resource_name, acl.prefixed)
    return filter(None, (check_principal(acl.principal), resource, _check_host(acl.host)))


def without_type(name: str) -> str:
    """Strip the prefix `User:` from a principal such as User:alice. Other names are returned unchanged."""
    kind, colon, rest = name.partition(":")
    return rest.strip() if colon and kind.strip().lower() == "user" else name


def check_principal(principal: str) -> NameProblem | None:
    if principal == f"{USER_TYPE}*":
        return None
    name = principal.removeprefix(USER_TYPE)
    if not name:
        return NameProblem(f"the principal {principal!r} has no name", True)
    if name != principal:
        return check_user(name)
    if principal.lower().startswith(("group:", "role:")):
        return NameProblem(
            f"no client is {principal!r}: there are no groups or roles, so name each user", True
        )
    meant = shlex.quote(USER_TYPE + without_type(principal.strip(_QUOTES)))
    return NameProblem(
        f"no client is {principal!r}, because each principal begins with User: as in {meant}", True
    )


def check_user(name: str, advice: str = "") -> NameProblem | None:
    if without_type(name) != name:
        return NameProblem(
            f"the user name {name!r} has the type of a principal in it: is {without_type(name)!r} meant?"
        )
    if name != "ANONYMOUS" and name.upper() == "ANONYMOUS":
        return NameProblem(
            f"{name!r} is only the user of exactly this name: a client without a login is ANONYMOUS"
        )
    if _ODD_SUBJECT.search(name):
        return NameProblem(
            f"no certificate gives the user name {name!r}: a subject is written like CN=alice,O=Example"
        )
    return check_name("user", name, separators=";" if "=" in name else ",;", advice=advice)


def check_name(what: str, name: str, *, separators: str = ",", advice: str = "") -> NameProblem | None:
    """Detect likely typing mistakes in a name that may legally hold any character: stray spaces, quotes, list
    separators or a `*`. `advice` is appended to the message about a `*`."""
    if not name.isprintable() or name != name.strip():
        reason = "the spaces or invisible characters count"
    elif name and name[0] in _QUOTES and name[-1] in _QUOTES:
        reason = "the quotes count"
    elif "*" in name:
        reason = f"* is no wildcard here{advice}"
    elif any(one in name for one in separators):
        reason = "it is not a list"
    else:
        return None
    return NameProblem(f"{name!r} is only the {what} of exactly this name: {reason}")


def _check_resource(kind: str, name: str, is_prefix: bool) -> NameProblem | None:
    if name == "*" and not is_prefix:
        return None
    flag = f"--{kind.replace('_', '-')}"
    stem, advice = name.rstrip("*"), ""
    if stem in ("", "."):
        advice = f". For all, give {flag} '*' without --prefixed"
    elif "*" in name and "*" not in stem:
        advice = f". For all names that begin so, give {flag} {shlex.quote(stem)} --prefixed"
    else:
        advice = ". A name is exact, or a beginning with --prefixed"
    if kind == "topic":
        if _is_topic_or_import(name, is_prefix):
            return None
        if "*" not in name:
            advice = (
                f". Repeat {flag} for each topic"
                if "," in name
                else ". A name has up to 249 ASCII letters, digits, dots, underscores and hyphens"
            )
        return NameProblem(
            f"no topic can {'begin with' if is_prefix else 'be named'} {name!r:.300}{advice}", True
        )
    if kind == "user" and not name.startswith(USER_TYPE) and not (is_prefix and USER_TYPE.startswith(name)):
        meant = shlex.quote(USER_TYPE + without_type(name))
        return NameProblem(
            f"no owner of delegation tokens is {name!r}: {flag} takes a principal, as in {meant}", True
        )
    what = kind.replace("_", " ")
    if "*" not in name and _PATTERN.search(name):
        return NameProblem(f"{name!r} is only the {what} of exactly this name: it is not a pattern{advice}")
    return check_name(what, name, separators=";" if "=" in name else ",;", advice=advice)


def _is_topic_or_import(name: str, is_prefix: bool) -> bool:
    if _TOPIC.fullmatch(name):
        return is_prefix or name not in (".", "..")
    has_extension = "." in name.rpartition("/")[2]
    return bool(_IMPORT_PATH.fullmatch(name)) and (is_prefix or has_extension)


def _check_host(host: str) -> NameProblem | None:
    if host in ("*", ""):
        return None
    try:
        network = ip_network(host, strict=False)
    except ValueError:
        advice = "give one IP address without a port, or a range like 10.0.0.0/8. Host names are not resolved"
    else:
        first = network.network_address
        if network.num_addresses == 1 and first.is_unspecified:
            advice = "leave --host out for all addresses"
        elif isinstance(first, IPv6Address) and first.ipv4_mapped:
            advice = f"write the address as {first.ipv4_mapped}"
        else:
            return None
    return NameProblem(f"no client has the address {host!r}: {advice}", True)


def check_quota_address(text: str) -> NameProblem | None:
    """Check the IP of a quota. Host names pass, but not a short form such as 10.1, which resolves to 10.0.0.1."""
    if _HOST_NAME.fullmatch(text) or ("/" not in text and text != "*" and not _check_host(text.strip("[]"))):
        return None
    advice = "give one IP address without a port, or '<default>' for each address"
    return NameProblem(f"no client has the address {text!r}: {advice}", True)
