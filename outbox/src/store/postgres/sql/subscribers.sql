-- name: fresh
SELECT o.id, (o.dedup_key IS NOT NULL)::int::bigint FROM "public"."outbox" AS o
WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.state = 'pending' AND o.unsettled = 0
    AND o.available_at <= statement_timestamp()
    AND o.available_at >= GREATEST(timestamptz 'epoch', timestamptz 'epoch' + $4 * interval '1 microsecond')
ORDER BY o.available_at, o.id
LIMIT $3
FOR UPDATE SKIP LOCKED;

-- name: copy
-- Binds three parallel arrays: the target place, the id of the message, and the id of its copy. The headers are edited as text,
-- because `jsonb` rejects \u0000.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, created_at, dedup_key)
SELECT asked.copy, asked.place, o.version, o.key, o.payload, (CASE
        WHEN o.headers IS NULL OR o.headers::text ~ '^\s*\{\s*\}' THEN '{"outbox-message-id":"' || o.id || '"}'
        ELSE regexp_replace(o.headers::text, '\}\s*$', ',"outbox-message-id":"' || o.id || '"}') END)::json,
    o.available_at, o.created_at, o.dedup_key
FROM unnest($1::text[], $2::uuid[], $3::uuid[]) AS asked (place, id, copy), LATERAL (
    SELECT * FROM "public"."outbox" WHERE id = asked.id LIMIT 1
) AS o
ON CONFLICT DO NOTHING;

-- name: move_to
-- Moves the original rows to a subscriber, which must not already have any of their dedup keys.
UPDATE "public"."outbox" AS o SET topic = $1, state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE o.id = ANY(ARRAY(SELECT unnest($2::uuid[])))
    AND (o.state || '' = 'pending' AND o.unsettled + 0 = 0 OR o.fencing_token = '00000000-0000-0000-0000-000000000000')
RETURNING o.id;

-- name: list
SELECT topic, name, since FROM "public"."outbox_subscribers" ORDER BY topic, name;
