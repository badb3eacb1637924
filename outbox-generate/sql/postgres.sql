-- Copies of the library's statements in store/by_text/sql/postgres.sql, which explains them. A test checks that they are identical.

-- name: insert
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, fencing_token, lane, sealed, share, expires_from,
        expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT (row->>0)::uuid, row->>1, (row->>2)::int, row->>3, (row->>4)::json, (row->>5)::json, due, row->>8,
    CASE WHEN row->>10 <> '0' THEN gen_random_uuid() END, (row->>10)::smallint, row->>11 = '1', (row->>12)::smallint,
    CASE WHEN row->>13 IS NOT NULL THEN due END, (row->>13)::bigint, row->>14, (row->>15)::int, (row->>16)::bigint, 'pending', NULL
FROM (
    SELECT row, n, COALESCE(
        CASE WHEN pg_current_xact_id() IS NOT NULL THEN clock_timestamp() END + (row->>6)::bigint * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>7)::bigint * interval '1 microsecond')) AS due
    FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS message (row, n)) AS message
WHERE (SELECT copy.id FROM "public"."outbox" AS copy WHERE copy.message_id = (row->>0)::uuid LIMIT 1) IS NULL
    AND (row->>16 IS NULL OR (
        SELECT count(*) FILTER (WHERE held.state <> 'dead') >= max(held.copies)
        FROM "public"."outbox" AS held
        WHERE held.topic = (row->>1) COLLATE "C" AND held.dedup_key = (row->>8) COLLATE "C" AND held.subscriber > '') IS NOT TRUE)
ORDER BY n ON CONFLICT DO NOTHING RETURNING id::text AS answer;

-- name: receive
INSERT INTO "public"."outbox_inbox" (consumer, message, fingerprint)
SELECT row->>0, row->>1, row->>2 FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT DO NOTHING RETURNING 'first' AS answer;

-- name: received
SELECT json_build_array(0, i.fingerprint, i.result, i.position)::text AS answer
FROM (SELECT $1::text::json AS row) AS asked, "public"."outbox_inbox" AS i
WHERE i.consumer = (row->>0) COLLATE "C" AND i.message = (row->>1) COLLATE "C";

-- name: advance
INSERT INTO "public"."outbox_inbox" AS i (consumer, message, position)
SELECT row->>0, row->>1, row->>2 FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = clock_timestamp()
WHERE i.position < excluded.position AND (left(i.position, 2) = '~v') = (left(excluded.position, 2) = '~v')
RETURNING 'newer' AS answer;
