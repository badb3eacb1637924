-- name: one
-- A delay counts from this statement. A due time in the past becomes the current time. An expiry counts from the due time.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, lane, sealed, share,
        expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6,
    ifnull({{now}} + ?7, max({{now}}, ?8)), ?9, ?10, ?11, ?12,
    CASE WHEN ?13 IS NOT NULL THEN ifnull({{now}} + ?7, max({{now}}, ?8)) END, ?13, ?14, ?15, ?16, <<state>>)
ON CONFLICT DO NOTHING
<<returning>>;

-- name: one_unless_copied
-- After a fan-out, only the copies have the published id and the dedup key. An INSERT that reads its own table needs a temporary table,
-- so messages with neither a chosen id nor a period do without this check.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, lane, sealed, share,
        expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT ?1, ?2, ?3, ?4, ?5, ?6,
    ifnull({{now}} + ?7, max({{now}}, ?8)), ?9, ?10, ?11, ?12,
    CASE WHEN ?13 IS NOT NULL THEN ifnull({{now}} + ?7, max({{now}}, ?8)) END, ?13, ?14, ?15, ?16, <<state>>
WHERE NOT EXISTS (SELECT 1 FROM "main"."outbox" AS copy INDEXED BY "outbox_copies" WHERE copy.message_id = ?1)
    AND {{is_not_held(?2, ?9, ?16)}}
ON CONFLICT DO NOTHING
RETURNING id;

-- name: many
-- Binds an array that holds the parameters of `one` for each row. Each `->>` takes time, so ?2 says whether any row sets one of the
-- last six. If one of the rows needs it, the condition is that of `one_unless_copied`. Otherwise it is `true`, because without
-- a WHERE the parser would read ON CONFLICT as a join's condition.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, lane, sealed, share,
        expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5,
    ifnull({{now}} + (value->>6),
        max({{now}}, value->>7)),
    value->>8, value->>9, iif(?2, value->>10, 0), iif(?2, value->>11, 0),
    CASE WHEN ?2 AND value->>12 IS NOT NULL THEN ifnull(
        {{now}} + (value->>6), max({{now}}, value->>7)) END,
    iif(?2, value->>12, NULL), iif(?2, value->>13, NULL), iif(?2, value->>14, NULL), iif(?2, value->>15, NULL), <<state>>
FROM json_each(?1)
WHERE <<condition>>
ORDER BY key
ON CONFLICT DO NOTHING
<<returning>>;

-- name: many_plain
-- For fresh rows that are due immediately and do not expire. <<rows>> has a fixed number of `(?, ...)`, so one prepared statement serves
-- every batch. It takes a quarter less time than `many`, which has to escape, parse and sort JSON.
INSERT INTO "main"."outbox" (id, topic, version, key, payload, headers, lane, sealed, share) VALUES <<rows>>;

-- name: existing
-- Looks up each dedup key in a subquery. For a join, the planner may read the whole table to build a Bloom filter. ?2 is
-- `[[topic, dedup_key, whether the key has a period, so that copies count too], ...]`.
SELECT message_id, topic, NULL, state FROM "main"."outbox" INDEXED BY "outbox_copies"
WHERE message_id IN (SELECT value FROM json_each(?1)) AND message_id IS NOT NULL
UNION ALL
SELECT id, topic, iif(subscriber = '', dedup_key, NULL), state FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1))
UNION ALL
SELECT iif(subscriber = '', id, ifnull(message_id, id)), topic, dedup_key, state FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (
    SELECT (SELECT o.id FROM "main"."outbox" AS o INDEXED BY "outbox_dedup_keys"
        WHERE o.topic = taken.value->>0 AND o.dedup_key = taken.value->>1 AND (o.subscriber = '' OR taken.value->>2 AND o.state <> 'dead')
        ORDER BY o.subscriber <> '', o.state <> 'delivered' LIMIT 1)
    FROM json_each(?2) AS taken);
