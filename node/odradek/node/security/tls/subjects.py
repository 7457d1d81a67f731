"""Turns the subject of a client certificate into a principal's name, with `ssl.principal.mapping.rules`.

ACLs and `super.users` have the name as Java's `X500Principal.getName()` writes it, so this must agree to the byte."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from odradek.node.security.tls import der
from odradek.proto.kafka.config_types import trim

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_ENCODINGS: Final = {12: "utf-8", 19: "ascii", 20: "latin-1", 22: "ascii", 27: "ascii", 30: "utf-16-be"}
"""The text encoding of each type of ASN.1 string, by its tag."""
_VERSION_TAG: Final = 0xA0
_ESCAPED: Final = r'[,=+<>#;"\\]|^[ \r]+|[ \r]+\Z'
_RULE: Final = r"(?a)\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,[,\s]*|\Z)"
_TOKEN: Final = r"(?as)\\Q.*?(?:\\E|\Z)|\\p\{\w+\}|\\[wds]-|\\.|\(\?<(?=\w)|\(\?[\w-]+[:)]|\[\^?\]?|&&|."
_LINE_ENDS: Final = r"\n\r\x85\u2028\u2029"
"""The line terminators of Java's regular expressions. Python's know only the first."""
_NOT_IN_CRLF: Final = r"(?!(?<=\r)\n)"
_END: Final = rf"(?={_NOT_IN_CRLF}(?:\r\n|[{_LINE_ENDS}])?\Z)"
_BY_FLAG: Final = {
    ".": ("s", f"[^{_LINE_ENDS}]", "."),
    "$": ("m", _END, rf"(?={_NOT_IN_CRLF}[{_LINE_ENDS}]|\Z)"),
    "^": ("m", "^", rf"(?<![^{_LINE_ENDS}]){_NOT_IN_CRLF}(?!\Z)"),
}
"""For each metacharacter: the Java flag that changes its meaning, and its translation without and with that flag."""
_RENAMED: Final = {"(?<": "(?P<", "\\z": "\\Z", "\\Z": _END}
_JAVA_CLASSES: Final = {
    "Alnum": "a-zA-Z0-9",
    "Alpha": "a-zA-Z",
    "Digit": "0-9",
    "Lower": "a-z",
    "Upper": "A-Z",
}


def subject_of(certificate: bytes) -> str:
    """Returns the subject of a certificate in DER, in the form of RFC 2253. Raises ValueError."""
    fields = der.children(der.children(certificate)[0].encoded)
    subject = fields[5 if fields[0].tag == _VERSION_TAG else 4]
    return ",".join(
        "+".join(_attribute(*der.elements(one.content)) for one in der.elements(part.content))
        for part in reversed(der.elements(subject.content))
    )


def _attribute(identifier: der.Element, value: der.Element) -> str:
    dotted = der.dotted(identifier.content)
    if dotted not in _KEYWORDS or value.tag not in _ENCODINGS:
        return f"{_KEYWORDS.get(dotted, dotted)}=#{value.encoded.hex()}"
    text = value.content.decode(_ENCODINGS[value.tag])
    text = re.sub(_ESCAPED, lambda match: "".join("\\" + one for one in match[0]), text)
    return _KEYWORDS[dotted] + "=" + text.replace("\0", "\\00")


class _Rule(NamedTuple):
    """One `RULE:pattern/replacement/[LU]`, translated to Python's regular expressions."""

    pattern: re.Pattern[str]
    replacement: str
    case: str


class MappingRules:
    """The parsed `ssl.principal.mapping.rules`, like Kafka's SslPrincipalMapper. The constructor raises ValueError."""

    def __init__(self, text: str) -> None:
        self._rules: list[_Rule | None] = []
        text = trim(text)
        while text:
            match = re.match(_RULE, text)
            if match is None:
                raise ValueError(f"'{text}' is neither DEFAULT nor RULE:pattern/replacement/[LU]")
            self._rules.append(None if match[1] is None else _rule(*match.groups()))
            text = text[match.end() :]

    def name_of(self, subject: str) -> str:
        """Maps a subject to a user name by the first rule that matches. Raises ValueError if none does."""
        for rule in self._rules:
            if rule is None:
                return subject
            if rule.pattern.fullmatch(subject):
                name = rule.pattern.sub(rule.replacement, subject)
                return name.lower() if rule.case == "L" else name.upper() if rule.case == "U" else name
        raise ValueError(f"no rule of ssl.principal.mapping.rules matches {subject!r}")


def _rule(pattern: str, replacement: str, case: str) -> _Rule:
    try:
        compiled = re.compile(_python_pattern(pattern), re.ASCII)
        template = _python_template(replacement, compiled.groups)
        compiled.sub(template, "")
    except (re.error, IndexError) as error:
        raise ValueError(f"RULE:{pattern}/{replacement}/ is not valid: {error}") from None
    return _Rule(compiled, template, case)


def _python_pattern(java: str) -> str:
    """Translates a Java regular expression, or refuses what Python would misread. `re` itself refuses the rest."""
    java = re.sub(r"^\^(\(\?[a-z]+\))", r"\1\\A", java)  # Python takes flags only at the start
    parts, is_in_class = [], False
    flags: list[set[str]] = [set()]  # of each open group
    for token in re.findall(_TOKEN, java):
        if is_in_class and (token[0] == "[" or token == "&&"):
            raise re.error(f"{token} inside a character class is not supported")
        if token in ("\\v", "\\0"):
            raise re.error(f"{token} is not supported")
        is_in_class = token[0] == "[" or (is_in_class and token != "]")
        if token.startswith("\\Q"):
            parts.append(re.escape(token[2:].removesuffix("\\E")))
        elif token.startswith("\\p") and (members := _JAVA_CLASSES.get(token[3:-1])):
            parts.append(members if is_in_class else f"[{members}]")
        elif token in ("\\w-", "\\d-", "\\s-"):  # [\w-.] is no range
            parts.append(token[:2] + "\\-")
        elif is_in_class:
            parts.append(token)
        elif token in _BY_FLAG:
            flag, without, with_it = _BY_FLAG[token]
            parts.append(with_it if flag in flags[-1] else without)
        else:
            _follow_flags(token, flags)
            parts.append(_RENAMED.get(token, token))
    return "".join(parts)


def _follow_flags(token: str, flags: list[set[str]]) -> None:
    if token[0] == "(":
        on, _, off = token[2:-1].partition("-")
        if "u" in on:  # Python would let \w and \d match all of Unicode
            raise re.error("the flag u is not supported")
        flags.append(flags[-1].union(on).difference(off))
    elif token == ")" and len(flags) > 1:
        flags.pop()


def _python_template(java: str, groups: int) -> str:
    def translate(match: re.Match[str]) -> str:
        escaped, name, digits = match.groups()
        if escaped:
            return escaped.replace("\\", "\\\\")
        if name:
            return f"\\g<{name}>"
        # As in Kafka: $12 is $1 and a 2 if there are fewer groups, and a group that does not exist stays text.
        for end in range(len(digits), 0, -1):
            if int(digits[:end]) <= groups:
                return f"\\g<{int(digits[:end])}>{digits[end:]}"
        return match[0]

    return re.sub(r"(?a)\\(.)|\$\{(\w+)\}|\$(\d+)", translate, java)
