"""Whether one JSON Schema accepts all that another allows. What cannot be shown counts as incompatible.

The writer is split into cases without alternatives. In each, every keyword of the reader must follow.

There are three exceptions. A property with a `default` may become required, and `format` is not compared. When a
`oneOf` gains a kind of object, old records are assumed to have only their declared properties.

The policy LENIENT adds Confluent's exceptions. The reader may declare a property that the writer's open object does
not, omit one from its own closed object, and close or restrict an open object. The parts of a `oneOf` may overlap.

The libraries `jsonsubschema` and `jsoncompat` are not used, because they often disagree with Confluent's registry.
"""

import json
from collections.abc import Iterator
from functools import lru_cache
from itertools import islice, product
from typing import Any

from odradek.proto.schemas.json_schema import constraints
from odradek.proto.schemas.json_schema.constraints import AllOf, names, of_property, same, types, values
from odradek.proto.schemas.json_schema.parsing import ANYTHING, NOTHING, Subschema, conjuncts, parse
from odradek.proto.schemas.schema import MAX_PROBLEMS, CompatibilityPolicy, Schema, canonical_json

_ONLY_UNCHANGED = ("contains", "unevaluatedProperties", "unevaluatedItems", "$ref")
_FEW_VALUES = {"null": ["null"], "boolean": ["false", "true"]}


def compare(reader: Schema, writer: Schema, policy: CompatibilityPolicy) -> Iterator[str]:
    reads = parse(reader).root
    writes = conjuncts(parse(writer).root)
    strict = _Inclusion()
    problems = strict.problems(reads, writes, "")
    if not problems:
        return
    remaining = _LenientInclusion(strict).problems(reads, writes, "")
    if policy is CompatibilityPolicy.LENIENT:
        yield from remaining
    elif remaining:
        yield from problems
    else:
        yield f"{problems[0]}. Set the subject's compatibilityPolicy to LENIENT to allow this"
        yield from problems[1:]


class _Inclusion:
    """One comparison, which looks at each pair once. A `writer` always comes with its `conjuncts`."""

    def __init__(self) -> None:
        self._accepted: dict[object, str | None] = {}  # with the path, while a pair is being compared
        self._refused: dict[object, list[str]] = {}
        self._branches: dict[Subschema, list[AllOf]] = {}

    def problems(self, reader: Subschema, writer: AllOf, path: str) -> list[str]:
        pair = reader, frozenset(writer)
        if self._accepted.get(pair) == path:
            return [f"{_place(path)} has a schema that is defined by itself"]
        if not reader or pair in self._accepted or pair in self._refused:
            return self._refused.get(pair, [])
        before = len(self._accepted)
        self._accepted[pair] = path  # A property or an item may assume it.
        parts = [part for part in conjuncts(reader) if part.keys() - {"allOf"}]
        changed = [part for part in parts if not any(same(part, each) for each in writer)]
        # Each choice multiplies the cases, and those that the reader has too are seldom needed.
        fewer = tuple(s for s in writer if not (_is_choice(s) and any(same(s, part) for part in parts)))
        for known in dict.fromkeys((fewer, writer)):
            every = (
                text for p in changed for case in self._cases(known) for text in self._case(p, case, path)
            )
            if not (found := list(dict.fromkeys(islice(every, MAX_PROBLEMS)))):
                break
        self._accepted[pair] = None
        if found:
            self._refused[pair] = found
            while len(self._accepted) > before:  # These may rest on the assumption.
                self._accepted.popitem()
        return found

    def _cases(self, writer: AllOf) -> Iterator[AllOf]:
        """Splits the writer until a case has one branch of each choice, one type, and one value of an enum."""
        if not (kinds := types(writer)):
            return
        made = values(writer, "chosen")
        choice = next((s for s in writer if _is_choice(s) and s not in made), None)
        if choice is not None:
            if choice not in self._branches:
                rivals = choice.get("oneOf", [])
                self._branches[choice] = [
                    conjuncts(branch, Subschema(chosen=choice, rivals=rivals[:index] + rivals[index + 1 :]))
                    for index, branch in enumerate(choice.get("anyOf", rivals))
                ]
            for branch in self._branches[choice]:
                yield from self._cases(writer + branch)
        elif enums := [frozenset([text]) for text in values(writer, "const")] + values(writer, "enum"):
            exact = map(constraints.exactly, sorted(frozenset.intersection(*enums)))
            yield from ((*writer, each) for each in exact if each["only"] in kinds)
        else:
            for kind in kinds:
                few = [constraints.exactly(text) for text in _FEW_VALUES.get(kind, ())]
                yield from ((*writer, each) for each in few or [constraints.OF_TYPE[kind]])

    def _case(self, reader: Subschema, writer: AllOf, path: str) -> Iterator[str]:
        kind, where = writer[-1]["only"], _place(path)
        if kind not in types((reader,)):
            accepted = " or ".join(sorted(reader["type"])) or "not allowed"
            yield f"{where} is {accepted} for the reader, and the writer may write {kind}"
            return
        if "enum" in reader and (value := writer[-1].get("const", f"any {kind}")) not in reader["enum"]:
            yield f"{where} may be {value[:80]} for the writer, which the reader's enum or const lacks"
        for key in constraints.unmet(reader, writer, kind):
            yield f"{where} has {key} {canonical_json(reader[key])} for the reader, and the writer allows more"
        for key in _ONLY_UNCHANGED:
            if self._differs_in(key, reader, writer):
                yield f"{where} has {key} for the reader, and must therefore be the same for the writer"
        if "not" in reader and not self._excludes((reader["not"],), writer, path):
            yield f"{where} has a 'not' for the reader, which forbids values that the writer allows"
        if _is_choice(reader):
            yield from self._choice(reader, writer, path)
        for key in ("then", "else") if "if" in reader else ():
            alike = tuple(each for each in writer if "if" in each and same(each["if"], reader["if"]))
            if key == "else" or not self._excludes((reader["if"],), writer, path):
                yield from self.problems(
                    reader.get(key, ANYTHING), conjuncts(*writer, *values(alike, key)), path
                )
        if kind == "object":
            yield from self._named_properties(reader, writer, path)
            yield from self._other_properties(reader, writer, path)
        elif kind == "array":
            last = max(map(len, values((reader, *writer), "prefixItems")), default=0)
            for index in range(int(min([last + 1, *values(writer, "maxItems")]))):
                read, *written = (constraints.of_item(each, index) for each in (reader, *writer))
                yield from self.problems(read, conjuncts(*written), f"{path}[{index if last else ''}]")

    def _differs_in(self, key: str, reader: Subschema, writer: AllOf) -> bool:
        return key in reader and not any(same(reader, each) for each in writer)

    def _choice(self, reader: Subschema, writer: AllOf, path: str) -> Iterator[str]:
        ((key, listed),) = reader.items()
        kept = {new: old for choice in values(writer, "chosen") for new, old in _kept(reader, choice)}
        ruled_out = set().union(*values(writer, "rivals"))
        branches = [each for each in listed if kept.get(each) not in ruled_out]
        tags = _tags(*writer)
        possible = [b for b in branches if all(tags.get(name, own) & own for name, own in _tags(b).items())]
        declared = names(writer, "properties")
        # The most similar branch comes first, since it is slow to find what is wrong with the others.
        for branch in sorted(possible, key=lambda each: len(declared ^ names(conjuncts(each), "properties"))):
            if not self.problems(branch, writer, path):
                rivals = possible if key == "oneOf" else []
                both = [b for b in rivals if b is branch or not self._excludes((b,), writer, path, True)]
                if len(matching := [listed.index(each) + 1 for each in both]) > 1:
                    yield (
                        f"{_place(path)} may match several parts of the reader's oneOf: {matching[:10]}. "
                        "Tell them apart by a required property, or use anyOf"
                    )
                return
        near = (
            self.problems(each, writer, path)
            for each in possible or branches
            if types(conjuncts(each, *writer))
        )
        what = writer[-1].get("const", writer[-1]["only"])
        if what == "object":
            what = f"an object with {sorted(names(writer, 'properties'))}"
        lacking = f"{_place(path)} may be {what[:200]} for the writer, which the reader's {key} lacks"
        yield from min(near, key=len, default=[lacking])

    def _named_properties(self, reader: Subschema, writer: AllOf, path: str) -> Iterator[str]:
        for name in sorted(reader.get("required", set()) - names(writer, "required")):
            if not any(
                each.has_default for each in conjuncts(reader.get("properties", {}).get(name, ANYTHING))
            ):
                yield f"{_place(f'{path}.{name}')} is required for the reader, and the writer may leave it out"
        for name in sorted(names((reader, *writer), "properties")):
            inner, written = f"{path}.{name}", conjuncts(*of_property(writer, name))
            for read in self._of_property(reader, writer, name):
                problems = self.problems(read, written, inner)
                if problems and read is NOTHING:
                    yield (
                        f"{_place(inner)} is not allowed in the reader's closed object, and the writer may write it. "
                        "A property cannot be removed where additionalProperties is false"
                    )
                elif problems and not any(written) and name not in names(writer, "properties"):
                    yield (
                        f"{_place(inner)} is new for the reader, and may have any value in the writer's open object. "
                        "A property can be added only where additionalProperties was false"
                    )
                else:
                    yield from problems
        for name, needed in reader.get("dependentSchemas", {}).items():
            if types(conjuncts(*of_property(writer, name))):
                known = conjuncts(*writer, *values(tuple(values(writer, "dependentSchemas")), name))
                yield from (
                    f"{text} (a dependency of {name!r})" for text in self.problems(needed, known, path)
                )

    def _of_property(self, reader: Subschema, writer: AllOf, name: str) -> AllOf:
        """The reader's schemas that the writer's property must meet."""
        return of_property((reader,), name)

    def _of_additional(self, reader: Subschema, writer: AllOf) -> Any:
        """The reader's schema that the writer's additional properties must meet."""
        return reader.get("additionalProperties", ANYTHING)

    def _other_properties(self, reader: Subschema, writer: AllOf, path: str) -> Iterator[str]:
        others = {**reader.get("patternProperties", {}), None: self._of_additional(reader, writer)}
        for pattern, read in others.items():
            inner, attempts = f"{path}.<{pattern or 'additionalProperties'}>", []
            for schema in writer:
                possible = constraints.of_unnamed(schema, pattern, reader)
                attempts.append(
                    [text for each in possible for text in self.problems(read, conjuncts(each), inner)]
                )
            yield from min(attempts, key=len)[: 1 if read is NOTHING else None]
        written = conjuncts(constraints.OF_TYPE["string"], *values(writer, "propertyNames"))
        if NOTHING in values(writer, "additionalProperties") and not names(writer, "patternProperties"):
            written += (Subschema(enum=frozenset(map(json.dumps, names(writer, "properties")))),)
        yield from self.problems(reader.get("propertyNames", ANYTHING), written, f"{path}.<propertyNames>")

    def _excludes(
        self, other: AllOf, writer: AllOf, path: str, typical: bool = False, depth: int = 3
    ) -> bool:
        """Whether no value of the writer matches `other`, as far as `depth` levels of properties show.

        A `typical` open object has only properties that the writer declares. Without that assumption, hardly
        any oneOf of open event types could get another one."""
        other = conjuncts(*other)
        is_open = not any(s.get("additionalProperties") or s.get("patternProperties") for s in writer)
        is_split = {*filter(_is_choice, writer)} <= {*values(writer, "chosen")}
        if typical and is_open and is_split and (declared := names(writer, "properties")):
            other += (_closed(frozenset(declared | names(writer, "required"))),)
        for case in self._cases(writer + other):
            kind = case[-1]["only"]
            (high, has_high), (low, has_low) = (min(constraints.bounds(case, kind, s))[0] for s in (1, -1))
            if high < -low or (high == -low and not (has_high and has_low)):
                continue
            if kind == "object" and depth:
                present = names(case, "required")
                inner = ((of_property(case, name), conjuncts(*of_property(writer, name))) for name in present)
                if any(self._excludes(*pair, path, typical, depth - 1) for pair in inner):
                    continue
            forbidden = values(writer, "not") + [
                each for rivals in values(writer, "rivals") for each in rivals
            ]
            if all(self.problems(each, case, path) for each in forbidden):
                return False
        return True


class _LenientInclusion(_Inclusion):
    """A comparison under the policy LENIENT."""

    def __init__(self, strict: _Inclusion) -> None:
        super().__init__()
        self._strict = strict

    def _differs_in(self, key: str, reader: Subschema, writer: AllOf) -> bool:
        if key == "unevaluatedProperties" and (reader.get(key) is NOTHING or not any(values(writer, key))):
            return False
        return super()._differs_in(key, reader, writer)

    def _of_property(self, reader: Subschema, writer: AllOf, name: str) -> AllOf:
        schemas = of_property((reader,), name)
        is_added = name not in names(writer, "properties") and not any(of_property(writer, name))
        is_removed = name not in reader.get("properties", ()) and schemas == (NOTHING,)
        return () if is_added or is_removed else schemas

    def _of_additional(self, reader: Subschema, writer: AllOf) -> Any:
        schema = super()._of_additional(reader, writer)
        was_open = not any(values(writer, "additionalProperties"))
        return ANYTHING if schema is NOTHING or was_open else schema

    def _excludes(
        self, other: AllOf, writer: AllOf, path: str, typical: bool = False, depth: int = 3
    ) -> bool:
        """Only the parts of a oneOf are asked about as `typical`. What a `not` or an `if` matches is no policy."""
        return typical or self._strict._excludes(other, writer, path, typical, depth)


@lru_cache(64)
def _kept(reader: Subschema, writer: Subschema) -> list[tuple[Subschema, Subschema]]:
    """The branches that two choices share."""
    return [pair for pair in product(*reader.values(), *writer.values()) if same(*pair)]


@lru_cache(4096)
def _tags(*schemas: Subschema) -> dict[str, frozenset[str]]:
    """The values of an object's required properties that have an enum. They tell event types apart quickly."""
    parts = conjuncts(*schemas)
    required = sorted(names(parts, "required")) if types(parts) == ["object"] else []
    return {name: enum for name in required for enum in values(conjuncts(*of_property(parts, name)), "enum")}


@lru_cache(1024)
def _closed(properties: frozenset[str]) -> Subschema:
    return Subschema(properties=dict.fromkeys(properties, ANYTHING), additionalProperties=NOTHING)


def _is_choice(schema: Subschema) -> bool:
    return "anyOf" in schema or "oneOf" in schema


def _place(path: str) -> str:
    return f"The property {path.removeprefix('.')!r}" if path else "The value"
