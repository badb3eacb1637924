-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.version, o.key, o.attempts, o.redrives, o.errors::text,
    o.created_at, coalesce(o.settled_at, o.created_at)
FROM "public"."outbox" AS o
WHERE o.state = 'dead'
    AND ($1::text IS NULL OR o.topic = $1 COLLATE "C" OR starts_with(o.topic, $1 || '/')
        OR starts_with(o.topic, $1 || '@'))
    AND ($2::text IS NULL OR o.key = $2)
    AND ($3::text IS NULL OR strpos(o.errors->-1->>'text', $3) > 0)
    AND ($4::bigint IS NULL OR coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch'
        + $4 * interval '1 microsecond')
    AND ($5::bigint IS NULL OR coalesce(o.settled_at, o.created_at) >= timestamptz 'epoch'
        + $5 * interval '1 microsecond')
    AND coalesce(o.settled_at, o.created_at)
        <= coalesce(timestamptz 'epoch' + $6 * interval '1 microsecond', 'infinity')
    AND ($6::bigint IS NULL OR (coalesce(o.settled_at, o.created_at),
        o.id) < (timestamptz 'epoch' + $6 * interval '1 microsecond', $7::uuid))
ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
LIMIT $8;

-- name: count
SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
WHERE o.state = 'dead'
    AND ($1::text IS NULL OR o.topic = $1 COLLATE "C" OR starts_with(o.topic, $1 || '/')
        OR starts_with(o.topic, $1 || '@'))
    AND ($2::text IS NULL OR o.key = $2)
    AND ($3::text IS NULL OR strpos(o.errors->-1->>'text', $3) > 0)
    AND ($4::bigint IS NULL OR coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch'
        + $4 * interval '1 microsecond')
    AND ($5::bigint IS NULL OR coalesce(o.settled_at, o.created_at) >= timestamptz 'epoch'
        + $5 * interval '1 microsecond') LIMIT $6) AS few;

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT split_part(latest.topic, '/', 1), latest.error, count(*)
FROM (
    SELECT o.topic, o.errors->-1->>'text' AS error
    FROM "public"."outbox" AS o
    WHERE o.state = 'dead'
        AND ($1::text IS NULL OR o.topic = $1 COLLATE "C" OR starts_with(o.topic, $1 || '/')
            OR starts_with(o.topic, $1 || '@'))
        AND ($2::text IS NULL OR o.key = $2)
        AND ($3::text IS NULL OR strpos(o.errors->-1->>'text', $3) > 0)
        AND ($4::bigint IS NULL OR coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch'
            + $4 * interval '1 microsecond')
        AND ($5::bigint IS NULL OR coalesce(o.settled_at, o.created_at) >= timestamptz 'epoch'
            + $5 * interval '1 microsecond')
    ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
    LIMIT $6) AS latest
GROUP BY 1, 2
ORDER BY 3 DESC, 1, 2;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the key and payload only if the payload is being
-- replaced.
--
-- Here and below, `state || ''` matches no index, which forces a lookup by id. Otherwise the planner may scan all dead letters when
-- its statistics say that there are none.
SELECT o.topic, CASE WHEN $2 THEN o.key END, CASE WHEN $2 THEN o.payload::text END
FROM "public"."outbox" AS o
WHERE o.id = $1 AND o.state || '' = 'dead'
FOR UPDATE;

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires. The headers are edited as text,
-- because `jsonb` rejects \u0000.
UPDATE "public"."outbox" AS o
SET state = 'pending', attempts = 0, unsettled = 0, redrives = LEAST(o.redrives + 1, 2000000000),
    fencing_token = NULL,
    payload = coalesce($2::json, o.payload), version = coalesce($4::int, o.version),
    headers = CASE WHEN strpos(o.headers::text, '"outbox-expires"') > 0
        THEN regexp_replace(o.headers::text, '([{,]\s*"outbox-expires"\s*:\s*")([^"\\]|\\.)*', '\1never')::json ELSE o.headers END,
    available_at = CASE WHEN strpos(o.topic, '/') > 0 THEN o.available_at ELSE statement_timestamp() END,
    leased_until = NULL, settled_at = NULL
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'dead'
    AND ($3::text IS NULL OR ($3 IN (split_part(o.topic, '/', 1), split_part(o.topic, '@', 1))
        AND o.version BETWEEN $5::int AND $4::int))
RETURNING o.id;

-- name: discard
-- The id of a discarded message can be published again, so a note with this id may already exist.
WITH discarded AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'dead'
    RETURNING o.id, split_part(o.topic, '/', 1) AS topic, o.version, o.key, o.attempts, o.redrives, o.errors,
    o.created_at,
    coalesce(o.settled_at, o.created_at) AS died_at
)
INSERT INTO "public"."outbox_discarded" AS noted
    (id, topic, version, key, attempts, redrives, errors, reason, created_at, died_at)
SELECT id, topic, version, key, attempts, redrives, errors, $2, created_at, died_at FROM discarded
ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, version = excluded.version, key = excluded.key,
    attempts = excluded.attempts, redrives = excluded.redrives, errors = excluded.errors,
    reason = excluded.reason, created_at = excluded.created_at, died_at = excluded.died_at,
    discarded_at = excluded.discarded_at
RETURNING noted.id;

-- name: sweep
-- Locks the next chunk of a sweep. Locked rows are skipped, because another transaction is already dealing with them.
SELECT o.id, coalesce(o.settled_at, o.created_at)
FROM "public"."outbox" AS o
WHERE o.state = 'dead'
    AND ($1::text IS NULL OR o.topic = $1 COLLATE "C" OR starts_with(o.topic, $1 || '/')
        OR starts_with(o.topic, $1 || '@'))
    AND ($2::text IS NULL OR o.key = $2)
    AND ($3::text IS NULL OR strpos(o.errors->-1->>'text', $3) > 0)
    AND ($4::bigint IS NULL OR coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch'
        + $4 * interval '1 microsecond')
    AND ($5::bigint IS NULL OR coalesce(o.settled_at, o.created_at) >= timestamptz 'epoch'
        + $5 * interval '1 microsecond')
    AND coalesce(o.settled_at, o.created_at)
        >= coalesce(timestamptz 'epoch' + $6 * interval '1 microsecond', '-infinity')
    AND ($6::bigint IS NULL OR (coalesce(o.settled_at, o.created_at),
        o.id) > (timestamptz 'epoch' + $6 * interval '1 microsecond', $7::uuid))
ORDER BY coalesce(o.settled_at, o.created_at), o.id
LIMIT $8
FOR UPDATE SKIP LOCKED;

-- name: discarded
SELECT o.id, o.topic, o.version, o.key, o.attempts, o.redrives, o.errors::text,
    o.created_at, o.died_at,
    o.reason, o.discarded_at
FROM "public"."outbox_discarded" AS o
WHERE ($1::text IS NULL OR o.topic = $1 COLLATE "C")
    AND ($2::bigint IS NULL OR (o.discarded_at, o.id) < (timestamptz 'epoch' + $2 * interval '1 microsecond',
        $3::uuid))
ORDER BY o.discarded_at DESC, o.id DESC
LIMIT $4;
