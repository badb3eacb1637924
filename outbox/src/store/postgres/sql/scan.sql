-- name: last_id
SELECT id FROM "public"."outbox" ORDER BY id DESC LIMIT 1;

-- name: window_end
SELECT id FROM "public"."outbox" WHERE id BETWEEN $1 AND $2 ORDER BY id LIMIT 1 OFFSET $3;

-- name: versions
-- Returns the first $3 ids of each queue and version, each with the count of its group.
-- `state || ''` matches no index, which keeps the planner on the primary key.
SELECT topic, subscriber, version, total, id
FROM (
    SELECT topic, subscriber, version, id, count(*) OVER (PARTITION BY topic, subscriber, version) AS total,
        row_number() OVER (PARTITION BY topic, subscriber, version ORDER BY id) AS place
    FROM "public"."outbox"
    WHERE id BETWEEN $1 AND $2 AND state || '' <> 'delivered' AND erased_at IS NULL
) AS numbered
WHERE place <= $3
ORDER BY id;

-- name: sizes
-- Leaves out the rows that were published since the time $3. A `created_at` in the future does not say when its row was published.
SELECT id, octet_length(payload::text)::bigint
FROM "public"."outbox"
WHERE id BETWEEN $1 AND $2 AND state || '' <> 'delivered' AND erased_at IS NULL
    AND (created_at <= timestamptz 'epoch' + $3 * interval '1 microsecond' OR created_at > statement_timestamp())
ORDER BY id LIMIT $4;

-- name: payloads
-- Selects the same rows as `sizes`.
SELECT id, state = 'dead', payload::text, topic, subscriber, lane, blocked_key, version, sealed, share
FROM "public"."outbox"
WHERE id BETWEEN $1 AND $2 AND state || '' <> 'delivered' AND erased_at IS NULL
    AND (created_at <= timestamptz 'epoch' + $3 * interval '1 microsecond' OR created_at > statement_timestamp())
ORDER BY id LIMIT $4;
