"""For consumers: the inbox, and the signature of a webhook."""

from __future__ import annotations

import base64
import hmac
import json
import os
import re
import time
import uuid
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Protocol
from urllib.parse import unquote

from .drivers import AsyncOutboxTransaction, OutboxTransaction, _Link, _run, _run_async, _Steps
from .publish import _LONGEST_KEY
from .validate import OutboxError, _canonical_uuid, _ensure, _storable

_SECRET = re.compile(r"whsec_((?:[A-Za-z0-9+/]{4}){8,}(?:[A-Za-z0-9+/]{2,3})?)=*")
_DIGITS = re.compile("[0-9]{1,12}")
_VERSION_MARK = "~v"


class Inbox:
    """Remembers which messages a consumer has handled, in the same transaction as their effects."""

    def __init__(self, consumer: str) -> None:
        if not re.fullmatch("[a-z0-9._-]{1,255}", consumer):
            raise OutboxError("an inbox's name has 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`")
        self._consumer = consumer

    def receive(self, tx: OutboxTransaction, message_id: str | uuid.UUID) -> bool:
        """Returns true for the first arrival of a message. Waits for any other transaction that is handling the same message."""
        return _run(tx, lambda link: self._receive(link, message_id))

    async def receive_async(self, tx: AsyncOutboxTransaction, message_id: str | uuid.UUID) -> bool:
        """Like `receive`, for an async driver."""
        return await _run_async(tx, lambda link: self._receive(link, message_id))

    def receive_newer(self, tx: OutboxTransaction, key: str, version: int) -> bool:
        """Returns true if `version`, a number from the payload, is higher than all that were received for its key."""
        return _run(tx, lambda link: self._advance(link, key, _version_mark(version)))

    async def receive_newer_async(self, tx: AsyncOutboxTransaction, key: str, version: int) -> bool:
        """Like `receive_newer`, for an async driver."""
        return await _run_async(tx, lambda link: self._advance(link, key, _version_mark(version)))

    def receive_newer_by_publisher_clock(self, tx: OutboxTransaction, key: str, position: str) -> bool:
        """Like `receive_newer`, for the header `outbox-position`. If the publisher's clock steps back, a newer message counts as stale."""
        return _run(tx, lambda link: self._advance(link, key, position))

    async def receive_newer_by_publisher_clock_async(self, tx: AsyncOutboxTransaction, key: str, position: str) -> bool:
        """Like `receive_newer_by_publisher_clock`, for an async driver."""
        return await _run_async(tx, lambda link: self._advance(link, key, position))

    def _receive(self, link: _Link, message_id: str | uuid.UUID) -> _Steps[bool]:
        return _record(link, "receive", [self._consumer, _inbox_id(message_id, "message_id"), None])

    def _advance(self, link: _Link, key: str, position: str) -> _Steps[bool]:
        _ensure(_storable(position, "position", 255) != "", "position", "must not be empty")
        return _record(link, "advance", [f"{self._consumer}/keys", _inbox_id(key, "key"), position])


def _version_mark(version: int) -> str:
    """With the offset and a fixed width, the marks sort as their numbers do."""
    is_valid = type(version) is int and -(2**63) <= version < 2**63
    _ensure(is_valid, "version", "must be a 64-bit integer; for an `outbox-position`, call `receive_newer_by_publisher_clock`")
    return f"{_VERSION_MARK}{version + 2**63:020}"


def _inbox_id(value: str | uuid.UUID, name: str) -> str:
    text = _storable(str(value) if isinstance(value, uuid.UUID) else value, name, _LONGEST_KEY)
    _ensure(text != "", name, "must not be empty")
    return _canonical_uuid(text) or text


def _record(link: _Link, statement: str, values: list[str | None]) -> _Steps[bool]:
    transaction = yield from link.enlist()
    row = [*values, os.urandom(16).hex(), transaction]
    changed = yield from link.write(statement, row)
    # In another transaction than this one, the statement writes nothing.
    if transaction is not None and not changed:
        yield from link.enlist(transaction)
    if link.dialect != "mysql" and (changed or statement == "receive"):
        return bool(changed)
    found = [json.loads(answer) for answer in (yield from link.ask("received", row))]
    if not found:
        # The row is also missing if the transaction has ended.
        yield from link.enlist(transaction)
    marks = [mark for mark in [values[2], *(answer[3] for answer in found)] if mark is not None]
    if len({mark.startswith(_VERSION_MARK) for mark in marks}) > 1:
        raise OutboxError("this inbox cannot compare a version with a position; give the inbox a new name when you switch")
    # The row has this call's token only if this call wrote it.
    return any(answer[0] == 1 for answer in found)


class InvalidSignature(OutboxError):
    """A request is not from your relay, or is too old. Answer it with 401."""


@dataclass(frozen=True)
class VerifiedWebhook:
    """The headers of a verified request. The signature covers only the id, the time and the body."""

    #: The same on every attempt. Pass it to the inbox.
    id: str
    topic: str | None
    version: int | None
    key: str | None
    position: str | None


class _Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


def verify_webhook(
    secrets: str | Sequence[str], headers: _Headers, body: bytes, tolerance: timedelta = timedelta(minutes=5)
) -> VerifiedWebhook:
    """Checks a Standard Webhooks signature against the raw body. Pass several secrets while you rotate them."""
    matches = [_SECRET.fullmatch(secret) for secret in ([secrets] if isinstance(secrets, str) else secrets or ())]
    if not matches or not all(matches):
        raise OutboxError("a webhook's secret is `whsec_` followed by at least 24 bytes in base64")
    if not isinstance(body, bytes | bytearray):
        raise OutboxError("`verify_webhook` needs the raw body as bytes; do not parse it first")
    found = {name.lower(): str(value) for name, value in headers.items()}
    message_id, sent, signatures = (found.get(f"webhook-{name}") for name in ("id", "timestamp", "signature"))
    if not (message_id and sent and signatures):
        raise InvalidSignature("the request is not signed; set `secrets` for the relay's destination")
    if not _DIGITS.fullmatch(sent) or abs(time.time() - int(sent)) > tolerance.total_seconds():
        raise InvalidSignature("the request's timestamp is outside the tolerance; check the clocks of both machines")
    signed = f"{message_id}.{sent}.".encode(errors="surrogatepass") + body
    keys = [base64.b64decode(match[1] + "=" * (-len(match[1]) % 4)) for match in matches if match]
    expected = [b"v1," + base64.b64encode(hmac.digest(key, signed, "sha256")) for key in keys]
    if not any(hmac.compare_digest(one, other) for one in signatures.encode(errors="replace").split() for other in expected):
        raise InvalidSignature("the signature does not match; check the secret, and pass the body exactly as it arrived")
    version = found.get("outbox-version", found.get("ce-dataversion", ""))
    key = found.get("outbox-key", found.get("ce-partitionkey"))
    return VerifiedWebhook(
        id=message_id,
        topic=found.get("outbox-topic"),
        version=int(version) if _DIGITS.fullmatch(version) else None,
        key=key and unquote(key),
        position=found.get("outbox-position"),
    )
