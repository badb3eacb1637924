-- name: one
-- A delay counts from this statement. A due time in the past becomes the current time.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6,
    ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?7,
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?8)), ?9, 'pending', NULL)
ON CONFLICT DO NOTHING
RETURNING id;

-- name: many
-- `WHERE true` keeps the parser from reading ON CONFLICT as a join's condition.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5,
    ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (value->>6),
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), value->>7)), value->>8,
            'pending', NULL
FROM json_each(?1)
WHERE true
ORDER BY key
ON CONFLICT DO NOTHING
RETURNING id;

-- name: existing
-- CROSS JOIN makes SQLite use the list of keys as the outer loop.
SELECT id, topic, dedup_key, state FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1))
UNION ALL
SELECT o.id, o.topic, o.dedup_key, o.state
FROM json_each(?2) AS taken
CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_dedup"
    ON o.topic = taken.value->>0 AND o.dedup_key = taken.value->>1;
