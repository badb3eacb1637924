-- Copies of the library's statements in store/by_text/sql/sqlite.sql, which explains them. A test checks that they are identical.

-- name: insert
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, lane, sealed, share, expires_from, expires_after_ms,
        on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5, due, value->>8, value->>10, value->>11, value->>12,
    iif(value->>13 IS NULL, NULL, due), value->>13, value->>14, value->>15, value->>16, 'pending', NULL
FROM (SELECT key AS n, value, ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (value->>6),
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), value->>7)) AS due
    FROM json_each(?1))
WHERE NOT EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_copies" WHERE message_id = value->>0)
    AND (value->>16 IS NULL OR (SELECT sum(held.state <> 'dead') >= max(held.copies)
        FROM "main"."outbox" AS held INDEXED BY "outbox_dedup_keys"
        WHERE held.topic = value->>1 AND held.dedup_key = value->>8 AND held.subscriber > '') IS NOT 1)
ORDER BY n
ON CONFLICT DO NOTHING
RETURNING id AS answer;

-- name: receive
INSERT INTO "main"."outbox_inbox" (consumer, message, fingerprint) VALUES (?1->>0, ?1->>1, ?1->>2)
ON CONFLICT DO NOTHING RETURNING 'first' AS answer;

-- name: received
SELECT json_array(0, fingerprint, result, position) AS answer FROM "main"."outbox_inbox"
WHERE consumer = ?1->>0 AND message = ?1->>1;

-- name: advance
INSERT INTO "main"."outbox_inbox" (consumer, message, position) VALUES (?1->>0, ?1->>1, ?1->>2)
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = excluded.handled_at
WHERE position < excluded.position AND (substr(position, 1, 2) = '~v') = (substr(excluded.position, 1, 2) = '~v')
RETURNING 'newer' AS answer;
