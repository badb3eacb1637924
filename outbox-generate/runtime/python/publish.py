"""Publishing, which writes the same rows as the Rust library."""

from __future__ import annotations

import json
import os
import time
import typing
import uuid
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, Protocol, TypedDict

from .drivers import AsyncOutboxTransaction, OutboxTransaction, _Link, _run, _run_async, _Steps
from .settings import _MAX_PAYLOAD, Json
from .validate import InvalidMessage, OutboxError, _canonical_uuid, _ensure, _parse_json, _Place, _Reference, _storable, _Tag, _write_json

_LONGEST_KEY = 1024
_LONGEST_HEADERS = 1024 * 1024
_LONGEST_TIME = timedelta(days=100 * 365)
_MILLISECOND = timedelta(milliseconds=1)


class SharedOptions(TypedDict, total=False):
    """The options that several messages can share."""

    #: Replaces the key that the message's key field gives.
    key: str | None
    #: How long until the message is due. Not for ordered topics.
    delay: timedelta | None
    #: When the message is due, with a time zone. Not for ordered topics.
    at: datetime | None
    #: How long after it is due the message expires. The default comes from the schema.
    expires_in: timedelta | None
    headers: Mapping[str, str] | None
    #: The W3C trace context, as OpenTelemetry's `propagate.inject` writes it.
    trace: Mapping[str, str] | None


class PublishOptions(SharedOptions, total=False):
    """The options of one message."""

    #: A second message with the same id is skipped. The default is a new UUIDv7.
    id: uuid.UUID | str | None
    #: A dedup key and its period. A second message with the same topic and key is skipped until the first one is delivered, and for at
    #: least the period after that. The period also applies to `id`.
    dedup: tuple[str, timedelta] | None
    #: How long `id` is remembered after the delivery. Not with `dedup`.
    dedup_window: timedelta | None


@dataclass(frozen=True)
class Published:
    """The result of publishing a message."""

    #: The id that you passed, or a new one.
    id: uuid.UUID
    #: Whether nothing was written, because the id or the dedup key was taken.
    duplicate: bool


@dataclass
class _KeyPath:
    steps: Sequence[str]
    tag: _Tag | None = None


@dataclass
class _Contract:
    topic: str
    version: int
    shape: str
    key: Sequence[_KeyPath] = ()
    tenant: Sequence[_KeyPath] = ()
    ordered: bool = False
    expires_ms: int | None = None
    deletes: bool = False
    captured: bool = False


class _Model(Protocol):
    """A model of pydantic 2."""

    def model_dump(self, *, mode: Literal["json"], by_alias: bool) -> object: ...


class _Request(Protocol):
    """The topic and the version that arrived with a payload."""

    @property
    def topic(self) -> str | None: ...

    @property
    def version(self) -> int | None: ...


class Topic[M]:
    """One version of a message."""

    def __init__(self, contract: _Contract) -> None:
        self.topic = contract.topic
        self.version = contract.version
        self._contract = contract
        self._shape = _Reference(contract.shape)

    def publish(self, tx: OutboxTransaction, message: M, **options: typing.Unpack[PublishOptions]) -> Published:
        """Validates a message, and inserts it in your transaction. It is delivered only if you commit."""
        return publish_all(tx, [self.prepare(message, **options)])[0]

    async def publish_async(self, tx: AsyncOutboxTransaction, message: M, **options: typing.Unpack[PublishOptions]) -> Published:
        """Like `publish`, for an async driver."""
        return (await publish_all_async(tx, [self.prepare(message, **options)]))[0]

    def publish_all(self, tx: OutboxTransaction, messages: Iterable[M], **options: typing.Unpack[SharedOptions]) -> list[Published]:
        """Publishes messages in this order, with the same options. If one is invalid, none is written."""
        return publish_all(tx, self._prepare_all(messages, options))

    async def publish_all_async(
        self, tx: AsyncOutboxTransaction, messages: Iterable[M], **options: typing.Unpack[SharedOptions]
    ) -> list[Published]:
        """Like `publish_all`, for an async driver."""
        return await publish_all_async(tx, self._prepare_all(messages, options))

    def prepare(self, message: M, **options: typing.Unpack[PublishOptions]) -> Prepared:
        """Validates a message and its options, without any I/O."""
        return Prepared(self._contract, self._checked(message), options)

    def dumps(self, message: M) -> str:
        """Validates a message, and returns its payload."""
        return _write_json(self._checked(message))

    # The other methods do not declare that they take a model, because mypy would no longer name the wrong field of a dictionary.
    def from_model(self, model: _Model) -> M:
        """Validates a pydantic model, and returns it as the message's type."""
        return typing.cast(M, self._checked(model))

    def parse(self, payload: str | bytes, request: _Request) -> M:
        """Parses and validates a payload.

        `request` has the topic and the version that arrived with it, as in the result of `verify_webhook`. Another topic or version is an
        `InvalidMessage`, because its fields can have another meaning.
        """
        if not isinstance(payload, str | bytes | bytearray):
            raise OutboxError("`parse` needs the raw body, as a string or as bytes")
        # A mistake in the call must not dead-letter every message.
        if not (isinstance(getattr(request, "topic", 0), str | None) and isinstance(getattr(request, "version", ""), int | None)):
            raise OutboxError("`parse` needs the `topic` and the numeric `version` that arrived; pass the result of `verify_webhook`")
        for name, given, own in (("topic", request.topic, self.topic), ("version", request.version, self.version)):
            _ensure(given == own, name, f"is {'missing' if given is None else given}, but must be {own}")
        try:
            value = _parse_json(payload if isinstance(payload, str) else payload.decode())
        except (ValueError, RecursionError):
            # The parser's own error contains the payload.
            raise InvalidMessage("", "is not JSON in UTF-8") from None
        return typing.cast(M, _Place(writing=False).checked(self._shape, value))

    def _checked(self, message: object) -> Json:
        if hasattr(type(message), "model_dump"):
            # pydantic's schemas name each field by its alias.
            message = typing.cast(_Model, message).model_dump(mode="json", by_alias=True)
        return _Place().checked(self._shape, message)

    def _prepare_all(self, messages: Iterable[M], options: SharedOptions) -> list[Prepared]:
        prepared = [self.prepare(message, **options) for message in messages]
        reason = "can't give several messages one id or dedup key; use `prepare` for each"
        _ensure(all(message.is_fresh for message in prepared), "options", reason)
        return prepared


class Prepared:
    """A valid message with its options, for `publish_all`. Get one from a topic's `prepare`."""

    def __init__(self, contract: _Contract, message: Json, options: PublishOptions) -> None:
        known = PublishOptions.__optional_keys__
        for name in options.keys() - known:
            raise InvalidMessage(name, f"is not an option; use one of {', '.join(sorted(known))}")
        payload = _write_json(message)
        size = len(payload.encode())
        _ensure(size <= _MAX_PAYLOAD, "", f"has {size} bytes, and the limit is {_MAX_PAYLOAD}; publish less, or raise --max-payload")

        key, own_id = options.get("key"), options.get("id")
        key = _key_of(contract.key, message) if key is None else key
        key = None if key is None else _storable(key, "key", _LONGEST_KEY)
        self.dedup_key, period = _dedup(options)
        #: Whether the dedup key outlasts the delivery, so that subscribers' copies can hold it.
        self.has_period = bool(period)
        _ensure(own_id is None or _canonical_uuid(str(own_id)) is not None, "id", "must be a UUID")
        self.id = None if own_id is None else uuid.UUID(str(own_id).lower())
        #: Whether the message can't be a duplicate.
        self.is_fresh = own_id is None and self.dedup_key is None
        window = _milliseconds(options.get("dedup_window"), "dedup_window", 1)
        _ensure(window is None or period is None, "dedup_window", "can't be combined with `dedup`, whose period applies to `id`")
        _ensure(window is None or own_id is not None, "dedup_window", "needs `id`")

        self._due = _due(options, contract.ordered)
        _ensure(key is not None or not contract.ordered, "key", "is required, because the topic is ordered")
        expires = _milliseconds(options.get("expires_in"), "expires_in", 1) or contract.expires_ms
        on_expiry = None if expires is None else "delete" if contract.deletes else "dead"
        lane, share = _lane_of(key if contract.ordered else None), _lane_of(_key_of(contract.tenant, message))
        if contract.captured:
            reason = "because change data capture reads the message immediately"
            _ensure(self._due == (timedelta(), None), "delay" if self._due[0] else "at", f"can't be used, {reason}")
            _ensure(expires is None, "expires_in", f"can't be used, and neither can the schema's `expires`, {reason}")
            _ensure(period != 0, "dedup", f"must have a positive period, {reason}")
            # Only relays use lanes and shares.
            lane = share = 0
        headers = _headers_of(options)
        self.size = size + sum(len(text.encode()) for text in (headers, key, self.dedup_key) if text)
        self.topic = contract.topic
        self._contents = (contract.topic, contract.version, key, payload, headers)
        # The library marks a period of zero in the column `late_replacements`.
        self._delivery = (lane, 0, share, expires, on_expiry, 0 if period == 0 else None, period or window)

    def row(self, row_id: str, token: str | None, dialect: str) -> list[object]:
        """The values of the INSERT. Times are rounded up to the database's unit."""
        unit = _MILLISECOND if dialect == "sqlite" else timedelta(microseconds=1)
        due = [None if span is None else -(-span // unit) for span in self._due]
        return [row_id, *self._contents, *due, self.dedup_key, token, *self._delivery]


def _milliseconds(span: timedelta | None, name: str, least: int) -> int | None:
    if span is None:
        return None
    is_valid = isinstance(span, timedelta) and least * _MILLISECOND <= span <= _LONGEST_TIME
    _ensure(is_valid, name, f"must be a timedelta between {least} ms and 100 years")
    return -(-span // _MILLISECOND)


def _dedup(options: PublishOptions) -> tuple[str | None, int | None]:
    """Returns the dedup key, and its period in milliseconds."""
    dedup = options.get("dedup")
    if dedup is None:
        return None, None
    is_pair = isinstance(dedup, tuple) and len(dedup) == 2 and isinstance(dedup[1], timedelta)
    _ensure(is_pair, "dedup", "must be a tuple of a key and a timedelta")
    return _storable(dedup[0], "dedup", _LONGEST_KEY), _milliseconds(dedup[1], "dedup", 0)


def _due(options: PublishOptions, ordered: bool) -> tuple[timedelta | None, timedelta | None]:
    """Returns either the delay or the time since 1970."""
    delay, at = options.get("delay"), options.get("at")
    _milliseconds(delay, "delay", 0)
    _ensure(not (ordered and (delay or at)), "delay" if delay else "at", "can't be used, because the topic is ordered")
    if at is None:
        return delay or timedelta(), None
    _ensure(not delay, "at", "can't be combined with `delay`")
    _ensure(isinstance(at, datetime) and at.utcoffset() is not None, "at", "must be a datetime with a time zone")
    _ensure(at - datetime.now(UTC) <= _LONGEST_TIME, "at", "must be at most 100 years from now")
    return None, max(timedelta(), at - datetime(1970, 1, 1, tzinfo=UTC))


def _headers_of(options: PublishOptions) -> str | None:
    headers = {**(options.get("trace") or {}), **(options.get("headers") or {})}
    for name, value in headers.items():
        path = f"headers.{_storable(name, 'headers.(name)', _LONGEST_HEADERS)}"
        _storable(value, path, _LONGEST_HEADERS)
        _ensure(name not in ("outbox-expires", "outbox-replaces"), path, "is reserved; remove it")
    # A consumer that passes on its headers also passes on these, which describe the message that it received.
    headers.pop("outbox-message-id", None)
    headers.pop("outbox-position", None)
    return _storable(_write_json(headers), "headers", _LONGEST_HEADERS) if headers else None


def _key_of(paths: Sequence[_KeyPath], message: Json) -> str | None:
    for path in paths:
        if path.tag is None or path.tag.matches(message):
            value: Any = message
            for step in path.steps:
                value = value[int(step)] if isinstance(value, tuple) else (value or {}).get(step)
            return None if value is None else str(value)
    return None


def _lane_of(key: str | None) -> int:
    """The lane of a key or the share of a tenant, from 1 to 16, by its FNV-1a hash."""
    if key is None:
        return 0
    hashed = 0xCBF29CE484222325
    for byte in key.encode():
        hashed = (hashed ^ byte) * 0x100000001B3 % 2**64
    return ((hashed >> 32) ^ hashed) % 16 + 1


def _new_id() -> uuid.UUID:
    """A UUIDv7."""
    octets = bytearray((time.time_ns() // 1_000_000).to_bytes(6) + os.urandom(10))
    octets[6] = 0x70 | octets[6] & 0x0F
    octets[8] = 0x80 | octets[8] & 0x3F
    return uuid.UUID(bytes=bytes(octets))


def _chunks(messages: Iterable[Prepared]) -> list[dict[uuid.UUID, Prepared]]:
    """Groups messages for one INSERT each, by id. A repeated id starts a new chunk, so that each message gets its own result."""
    chunks: list[dict[uuid.UUID, Prepared]] = []
    size = 0
    for message in messages:
        row_id = message.id or _new_id()
        size += message.size
        if not chunks or len(chunks[-1]) == 1000 or size > 1024 * 1024 or row_id in chunks[-1]:
            chunks.append({})
            size = message.size
        chunks[-1][row_id] = message
    return chunks


def publish_all(tx: OutboxTransaction, messages: Iterable[Prepared]) -> list[Published]:
    """Publishes messages of any topics in this order, each with its own options."""
    chunks = _chunks(messages)
    return _run(tx, lambda link: _insert(link, chunks))


async def publish_all_async(tx: AsyncOutboxTransaction, messages: Iterable[Prepared]) -> list[Published]:
    """Like `publish_all`, for an async driver."""
    chunks = _chunks(messages)
    return await _run_async(tx, lambda link: _insert(link, chunks))


def _insert(link: _Link, chunks: list[dict[uuid.UUID, Prepared]]) -> _Steps[list[Published]]:
    transaction = yield from link.enlist()
    results: list[Published] = []
    for chunk in chunks:
        if link.dialect == "mysql":
            ids = yield from _insert_on_mysql(link, chunk)
        else:
            rows = [message.row(str(row_id), transaction, link.dialect) for row_id, message in chunk.items()]
            ids = yield from link.write("insert", rows)
        # In another transaction than this one, the INSERT writes nothing.
        if transaction is not None and not ids:
            yield from link.enlist(transaction)
        written = set(map(uuid.UUID, ids))
        if any(message.is_fresh and row_id not in written for row_id, message in chunk.items()):
            raise OutboxError("the INSERT skipped a message; check the table's triggers, and that the adapter returns all rows")
        results.extend(Published(row_id, duplicate=row_id not in written) for row_id in chunk)
    return results


def _insert_on_mysql(link: _Link, chunk: dict[uuid.UUID, Prepared]) -> _Steps[list[str]]:
    """The new rows are recognized by a temporary token, which is then removed. MariaDB's INSERT returns it, and MySQL needs a query."""
    token = os.urandom(16).hex()
    rows = {row_id.hex: message for row_id, message in chunk.items()}
    taken = yield from _taken_keys(link, rows.values())
    for row_id, message in list(rows.items()):
        if (message.topic, message.dedup_key) in taken:
            del rows[row_id]
        elif message.dedup_key is not None and message.id is None:
            taken.add((message.topic, message.dedup_key))
    # A message is also a duplicate if a subscriber still has a copy of it.
    if own := [[row_id] for row_id, message in rows.items() if message.id]:
        for copy in (yield from link.ask("existing_copies", own)):
            rows.pop(json.loads(copy)[0], None)
    returned = yield from link.write("insert", [message.row(row_id, token, link.dialect) for row_id, message in rows.items()])
    written: list[str] = [row_id for row_id, carried in map(json.loads, returned) if carried == token]
    if not returned:
        written = yield from link.ask("written", [[row_id, token] for row_id in rows])
        if rows and not written:
            # The rows are also missing if the transaction has ended.
            yield from link.enlist()
    yield from link.ask("untoken", [[row_id, token] for row_id in written])
    return written


def _taken_keys(link: _Link, messages: Iterable[Prepared]) -> _Steps[set[tuple[str, str]]]:
    """Looks dedup keys up without a lock, and locks their published rows by id. An INSERT that ran into a key would block others."""
    keys = [[message.topic, message.dedup_key, int(message.has_period)] for message in messages if message.dedup_key is not None]
    if not keys:
        return set()
    seen = yield from link.peek("seen_by_key", keys)
    published: list[str] = []
    copies: dict[tuple[str, str], list[tuple[str, int | None]]] = {}
    for row_id, topic, key, state, subscriber, _, subscribers in map(json.loads, set(seen)):
        if subscriber:
            copies.setdefault((topic, key), []).append((state, subscribers))
        else:
            published.append(row_id)
    locked = (yield from link.ask("lock_seen", sorted(published))) if published else []
    held = {key for key, rows in copies.items() if _hold_their_key(rows)}
    return held | {(topic, key) for _, topic, key, _ in map(json.loads, locked) if key is not None}


def _hold_their_key(copies: list[tuple[str, int | None]]) -> bool:
    """Whether every subscriber has a copy that is not dead."""
    alive = [state for state, _ in copies if state != "dead"]
    subscribers = [count for _, count in copies if count is not None]
    return bool(subscribers) and len(alive) >= max(subscribers)
