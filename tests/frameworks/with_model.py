"""Publishes the manual's pydantic model, and uses the generated type in FastAPI."""

import os
from datetime import UTC, datetime
from decimal import Decimal
from unittest import TestCase
from uuid import uuid4

import psycopg
from fastapi import FastAPI

import outbox
from models import OrderPlaced
from outbox import InvalidMessage, orders_placed

placed = OrderPlaced(order=uuid4(), quantity=2**53 + 1, total=Decimal("9.90"), placed_at=datetime(2026, 1, 2, tzinfo=UTC))
payload = {"order": str(placed.order), "quantity": 2**53 + 1, "total": "9.90", "placedAt": "2026-01-02T00:00:00Z", "note": None}
with psycopg.connect(os.environ["DATABASE_URL"]) as connection, connection.transaction(force_rollback=True):
    orders_placed.publish(connection, orders_placed.from_model(placed))
    orders_placed.publish(connection, placed)  # type: ignore[arg-type]
    orders_placed.publish_all(connection, [placed])  # type: ignore[list-item]
    assert connection.execute("SELECT key, payload FROM outbox").fetchall() == 3 * [(str(placed.order), payload)]

# pydantic does not validate an assignment.
placed.quantity = 0
TestCase().assertRaisesRegex(InvalidMessage, "`quantity` must be at least 1", orders_placed.from_model, placed)

app = FastAPI()


@app.post("/orders")
def place(body: outbox.OrderPlaced) -> str:
    return body["order"]


assert set(app.openapi()["components"]["schemas"]["OrderPlaced"]["required"]) == payload.keys() - {"note"}
