-- name: one
-- A delay counts from this statement, not from the start of the transaction. A due time in the past becomes the current time.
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
-- The most common publish: one fresh row (new id, no dedup key) that is due immediately.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, state, settled_at)
VALUES ($1, $2, $3, $4, $5::json, $6::json, clock_timestamp(), 'pending', NULL);

-- name: many_alike
-- Inserts fresh rows that share their topic, version and headers and are due immediately, which takes three arrays instead of nine.
-- `available_at` is set explicitly, because its default would be evaluated after a captured row's `settled_at`. `unnest` is in the
-- select list, because in a FROM clause it would copy each array first.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, state, settled_at)
SELECT id, $2, $3, key, payload, $6::json, clock_timestamp(), 'pending', NULL
FROM (SELECT unnest($1::uuid[]), unnest($4::text[]), unnest($5::json[])) AS row (id, key, payload);

-- name: existing
-- The LIMIT makes the planner look up each key separately. A row that waits in a lane is stored as `processing`, and reported as
-- `pending`.
SELECT id, topic, dedup_key, CASE WHEN fencing_token = '00000000-0000-0000-0000-000000000000' THEN 'pending' ELSE state END
FROM "public"."outbox" WHERE id = ANY($1::uuid[])
UNION ALL
SELECT o.id, o.topic, o.dedup_key, o.state
FROM unnest($2::text[], $3::text[]) AS taken (topic, dedup_key), LATERAL (
    SELECT id, topic, dedup_key, state FROM "public"."outbox"
    WHERE topic = taken.topic COLLATE "C" AND dedup_key = taken.dedup_key COLLATE "C"
    LIMIT 1
) AS o;

-- name: verify_transaction
-- Fails outside a transaction, and takes the same lock that the INSERT takes anyway.
LOCK TABLE "public"."outbox" IN ROW EXCLUSIVE MODE;
