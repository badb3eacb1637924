"""A connection in autocommit mode to the test's database, by the driver that the guide shows for it."""

import os
import sqlite3
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import urlsplit

from outbox import OutboxDriver, OutboxTransaction

URL = os.environ.get("DATABASE_URL", "")
PARTS = urlsplit(URL)


def connect() -> tuple[OutboxTransaction, Callable[[str], Any]]:
    if PARTS.scheme == "postgres":
        import psycopg

        postgres = psycopg.connect(URL, autocommit=True, prepare_threshold=None)
        return postgres, postgres.execute
    if PARTS.scheme == "mysql":
        import pymysql

        connection = pymysql.connect(
            host=PARTS.hostname, port=PARTS.port, user=PARTS.username, password=PARTS.password, database=PARTS.path[1:], autocommit=True
        )

        def run(sql: str, parameters: tuple[str, ...]) -> Iterable[object]:
            with connection.cursor() as cursor:
                cursor.execute(sql, parameters)
                return list(cursor)

        tx = OutboxDriver("mysql", run)
    else:
        db = sqlite3.connect(PARTS.path, isolation_level=None)
        tx = OutboxDriver("sqlite", db.execute)
    return tx, lambda sql: tx.run(sql, ())
