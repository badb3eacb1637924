-- name: one
-- A delay counts from this statement, not from the start of the transaction; a time in the past is now.
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
VALUES ($1, $2, $3, $4, $5::json, $6::json,
    COALESCE(clock_timestamp() + $7 * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + $8 * interval '1 microsecond')),
    $9, 'pending', NULL)
ON CONFLICT DO NOTHING RETURNING id;

-- name: many
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
SELECT id, topic, version, key, payload::json, headers::json,
    COALESCE(clock_timestamp() + delay * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + at * interval '1 microsecond')),
    dedup_key, 'pending', NULL
FROM unnest($1::uuid[], $2::text[], $3::int[], $4::text[], $5::text[], $6::text[], $7::bigint[], $8::bigint[],
    $9::text[])
    WITH ORDINALITY AS row (id, topic, version, key, payload, headers, delay, at, dedup_key, n)
ORDER BY n ON CONFLICT DO NOTHING RETURNING id;

-- name: one_fresh
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
VALUES ($1, $2, $3, $4, $5::json, $6::json,
    COALESCE(clock_timestamp() + $7 * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + $8 * interval '1 microsecond')),
    $9, 'pending', NULL)
RETURNING 1;

-- name: many_fresh
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
SELECT id, topic, version, key, payload::json, headers::json,
    COALESCE(clock_timestamp() + delay * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + at * interval '1 microsecond')),
    dedup_key, 'pending', NULL
FROM unnest($1::uuid[], $2::text[], $3::int[], $4::text[], $5::text[], $6::text[], $7::bigint[], $8::bigint[],
    $9::text[])
    WITH ORDINALITY AS row (id, topic, version, key, payload, headers, delay, at, dedup_key, n)
ORDER BY n;

-- name: one_now
-- What most publishes are: a fresh row that is due at once.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, state, settled_at)
VALUES ($1, $2, $3, $4, $5::json, $6::json, clock_timestamp(), 'pending', NULL);

-- name: many_alike
-- Fresh rows of one topic and version that are due at once and have the same headers: three arrays in place of nine.
-- The default of `available_at` would be read after a captured row's `settled_at`. In a FROM, `unnest` would copy each array first.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, state, settled_at)
SELECT id, $2, $3, key, payload, $6::json, clock_timestamp(), 'pending', NULL
FROM (SELECT unnest($1::uuid[]), unnest($4::text[]), unnest($5::json[])) AS row (id, key, payload);

-- name: existing
-- The LIMIT makes the planner look up key by key. What waits in a lane is `processing` there.
SELECT id, topic, dedup_key, CASE WHEN token = '00000000-0000-0000-0000-000000000000' THEN 'pending' ELSE state END
FROM "public"."outbox" WHERE id = ANY($1::uuid[])
UNION ALL
SELECT o.id, o.topic, o.dedup_key, o.state
FROM unnest($2::text[], $3::text[]) AS taken (topic, dedup_key), LATERAL (
    SELECT id, topic, dedup_key, state FROM "public"."outbox"
    WHERE topic = taken.topic COLLATE "C" AND dedup_key = taken.dedup_key COLLATE "C"
    LIMIT 1
) AS o;

-- name: verify_transaction
-- Refused outside of a transaction, and takes no more than the INSERT takes itself.
LOCK TABLE "public"."outbox" IN ROW EXCLUSIVE MODE;
