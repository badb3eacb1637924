"""Validation, which reaches the same verdict as the Rust type."""

from __future__ import annotations

import json
import math
import re
import struct
import typing
import uuid
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from .settings import _SHAPES, Json

# The deepest nesting that a relay decodes.
_DEEPEST = 127
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_HYPHENATED = "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_UUID = re.compile(rf"[0-9a-f]{{32}}|(urn:uuid:)?{_HYPHENATED}|\{{{_HYPHENATED}\}}")


class OutboxError(Exception):
    """The base class of this file's errors. Errors of your driver pass through unchanged."""


class InvalidMessage(OutboxError, ValueError):
    """A message or an option breaks a rule. No SQL was sent, so the transaction is still usable."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(path, reason)
        #: The field or option, such as `lines[2].quantity`. Empty for the whole message.
        self.path = path.removeprefix(".")
        self.reason = reason

    def __str__(self) -> str:
        return f"`{self.path}` {self.reason}" if self.path else f"the value {self.reason}"


class _WrongKind(Exception):
    """A value of another JSON type or variant. A union then reports the error of a different alternative."""


class _JsonObject(dict[str, object]):
    """A parsed object. serde refuses a repeated field of a struct, but not a repeated key of a map."""

    def __init__(self, pairs: list[tuple[str, object]]) -> None:
        super().__init__(pairs)
        counts = Counter(name for name, _ in pairs).items() if len(pairs) > len(self) else ()
        self.repeated = {name for name, count in counts if count > 1}


def _parse_json(text: str) -> object:
    def integer(token: str) -> float:
        # serde_json reads `-0` as a float.
        return float(token) if token == "-0" or len(token) > 40 else int(token)

    # `int` refuses the constants NaN and Infinity, which are not JSON.
    return json.loads(text, object_pairs_hook=_JsonObject, parse_int=integer, parse_constant=int)


def _write_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _ensure(holds: bool, path: str, reason: str) -> None:
    if not holds:
        raise InvalidMessage(path, reason)


def _storable(value: object, path: str, longest: int) -> str:
    """Checks a text that is stored beside the payload."""
    return str(_Place(path).checked(_Text(max=longest, unit="bytes"), value))


def _canonical_uuid(text: str) -> str | None:
    return str(uuid.UUID(text.lower())) if _UUID.fullmatch(text.lower()) else None


class _Shape(Protocol):
    def check(self, value: object, at: _Place) -> Json:
        """Returns a valid copy of the value, with its defaults."""


class _Place(typing.NamedTuple):
    path: str = ""
    depth: int = 0
    # Whether the value comes from the application, and not from `_parse_json`.
    writing: bool = True

    def below(self, step: str) -> _Place:
        return _Place(self.path + step, self.depth + 1, self.writing)

    def checked(self, shape: _Shape, value: object) -> Json:
        _ensure(self.depth < _DEEPEST or not isinstance(value, list | tuple | Mapping), "", "is nested more than 127 levels deep")
        try:
            return shape.check(value, self)
        except _WrongKind as error:
            raise InvalidMessage(self.path, str(error)) from None


@dataclass(kw_only=True)
class _Bounded:
    min: float | None = None
    max: float | None = None

    def ensure_within(self, value: float, at: _Place, unit: str = "") -> None:
        if self.min is not None and value < self.min:
            broken = f"least {self.min}"
        elif self.max is not None and value > self.max:
            broken = f"most {self.max}"
        else:
            return
        raise InvalidMessage(at.path, f"must have at {broken} {unit}" if unit else f"must be at {broken}")


class _Any:
    def check(self, value: object, at: _Place) -> Json:
        if value is None:
            return None
        if isinstance(value, int | float):
            _Float().check(+value, at)
            return value
        if isinstance(value, str):
            return _Text().check(value, at)
        if isinstance(value, list | tuple):
            return _List(self).check(value, at)
        if isinstance(value, Mapping):
            return _Object([], rest=[_Text(), self]).check(value, at)
        raise _WrongKind("must be JSON")


class _Null:
    def check(self, value: object, at: _Place) -> Json:
        if value is not None:
            raise _WrongKind("must be null")
        return value


class _Boolean:
    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, bool):
            raise _WrongKind("must be a boolean")
        return value


@dataclass
class _Literal:
    values: Sequence[str | int]
    expected: str

    def check(self, value: object, at: _Place) -> Json:
        for listed in self.values:
            # In Python, True, 1 and 1.0 are equal.
            if isinstance(value, type(listed)) and isinstance(value, bool) == isinstance(listed, bool) and value == listed:
                return listed
        raise _WrongKind(self.expected)


@dataclass
class _Integer(_Bounded):
    nonzero: bool = False

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, int) or isinstance(value, bool):
            raise _WrongKind("must be an integer")
        self.ensure_within(value, at)
        _ensure(not self.nonzero or value != 0, at.path, "must not be 0")
        return int(value)


@dataclass
class _Float(_Bounded):
    single: bool = False

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, int | float) or isinstance(value, bool):
            raise _WrongKind("must be a number")
        try:
            rounded = struct.unpack("<f", struct.pack("<f", float(value)))[0] if self.single else float(value)
        except OverflowError:
            rounded = math.inf
        _ensure(math.isfinite(rounded), at.path, "must be finite")
        self.ensure_within(rounded, at)
        return float(value)


@dataclass
class _Pattern:
    reason: str
    regex: re.Pattern[str]


@dataclass
class _Text(_Bounded):
    unit: str = "characters"
    patterns: Sequence[_Pattern] = ()
    uuid: bool = False

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, str):
            raise _WrongKind("must be a string")
        # `str` would give the name of an enum's member instead of its value.
        text = str.__str__(value)
        _ensure(not _SURROGATE.search(text), at.path, "contains half of a surrogate pair; decode its bytes without `surrogateescape`")
        _ensure(not at.writing or "\0" not in text, at.path, "contains U+0000, which can't be stored; remove it or encode it")
        if self.unit == "characters":
            length = len(text)
        else:
            length = len(text.encode()) if self.unit == "bytes" else len(text.encode("utf-16-le")) // 2
        self.ensure_within(length, at, self.unit)
        for pattern in self.patterns:
            _ensure(pattern.regex.search(text) is not None, at.path, pattern.reason)
        return _canonical_uuid(text) if self.uuid else text


@dataclass
class _List(_Bounded):
    item: _Shape
    unique: bool = False

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, list | tuple):
            raise _WrongKind("must be an array")
        self.ensure_within(len(value), at, "items")
        items = [at.below(f"[{n}]").checked(self.item, item) for n, item in enumerate(value)]
        if self.unique and at.writing:
            _ensure(len(set(map(_write_json, items))) == len(items), at.path, "must not have duplicates")
        return items


@dataclass
class _Tuple:
    items: Sequence[_Shape]

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, list | tuple):
            raise _WrongKind("must be an array")
        _ensure(len(value) == len(self.items), at.path, f"must have {len(self.items)} items")
        return tuple(at.below(f"[{n}]").checked(shape, value[n]) for n, shape in enumerate(self.items))


@dataclass
class _Field:
    name: str
    shape: _Shape
    optional: bool = False
    # Whether an optional field may be missing only in a parsed payload.
    written: bool = False
    # As JSON.
    default: str | None = None


@dataclass
class _Tag:
    """The member by which a variant is recognized. Without a value, its presence is enough."""

    field: str
    value: str | None = None

    def matches(self, value: object) -> bool:
        return isinstance(value, Mapping) and self.field in value and self.value in (None, value[self.field])


@dataclass
class _Object(_Bounded):
    fields: Sequence[_Field]
    # The names and the values of other members.
    rest: Sequence[_Shape] = ()
    closed: bool = False
    tag: _Tag | None = None

    def check(self, value: object, at: _Place) -> Json:
        if not isinstance(value, Mapping):
            raise _WrongKind("must be an object")
        if self.tag and not self.tag.matches(value):
            raise _WrongKind(f"must be the variant `{self.tag.value or self.tag.field}`")
        self.ensure_within(len(value), at, "members")
        result: dict[str, Json] = {}
        for field in self.fields:
            inner = at.below(f".{field.name}")
            _ensure(not (isinstance(value, _JsonObject) and field.name in value.repeated), inner.path, "occurs twice")
            if field.name in value:
                result[field.name] = inner.checked(field.shape, value[field.name])
            elif field.default is not None:
                result[field.name] = inner._replace(writing=False).checked(field.shape, _parse_json(field.default))
            else:
                _ensure(field.optional and not (field.written and at.writing), inner.path, "is missing")
        for name, item in value.items():
            if name in result:
                continue
            if self.rest:
                at.below(".(name)").checked(self.rest[0], name)
                result[name] = at.below(".*").checked(self.rest[1], item)
            else:
                _ensure(not at.writing, f"{at.path}.{name}", "is not a field of the message")
                _ensure(not self.closed, at.path, "has an unknown field")
        return result


@dataclass
class _Nullable:
    shape: _Shape

    def check(self, value: object, at: _Place) -> Json:
        return None if value is None else self.shape.check(value, at)


@dataclass
class _Union:
    of: Sequence[_Shape]
    expected: str

    def check(self, value: object, at: _Place) -> Json:
        first: InvalidMessage | None = None
        for shape in self.of:
            try:
                return shape.check(value, at)
            except _WrongKind:
                continue
            except InvalidMessage as error:
                first = first or error
        raise first or _WrongKind(self.expected)


@dataclass
class _Reference:
    name: str

    def check(self, value: object, at: _Place) -> Json:
        return _SHAPES[self.name].check(value, at)
