-- name: now
SELECT statement_timestamp();

-- name: probe
-- Needs one descent of each index per route. `LEAST` and `GREATEST` ignore NULL arguments.
WITH clock AS (SELECT LEAST(statement_timestamp(),
    timestamptz 'epoch' + $4 * interval '1 microsecond') AS now)
SELECT clock.now, pending.at, lease.at,
    EXISTS (SELECT FROM "public"."outbox_paused" AS paused WHERE paused.topic IN (route.topic COLLATE "C", '*')),
    (SELECT paused_at FROM "public"."outbox_paused" AS wait WHERE wait.topic = (route.topic || '/until') COLLATE "C")
FROM clock, unnest($1::text[], $2::int[], $3::bigint[], $5::bigint[]) WITH ORDINALITY AS route (topic,
    version, due, lease, n)
LEFT JOIN LATERAL (
    SELECT available_at AS at FROM "public"."outbox" AS o
    WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
    AND o.unsettled = 0
        AND o.available_at >= GREATEST(timestamptz 'epoch',
            timestamptz 'epoch' + route.due * interval '1 microsecond')
    ORDER BY available_at LIMIT 1
) AS pending ON true
LEFT JOIN LATERAL (
    SELECT leased_until AS at FROM "public"."outbox" AS o
    WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.unsettled > 0
        AND o.leased_until >= GREATEST(timestamptz 'epoch',
            timestamptz 'epoch' + route.lease * interval '1 microsecond')
        AND o.leased_until <= CASE WHEN pending.at <= clock.now OR $4 IS NOT NULL THEN clock.now
            ELSE 'infinity' END
    ORDER BY leased_until LIMIT 1
) AS lease ON true
ORDER BY route.n;

-- name: claim
-- The array makes the LIMIT exact. With `IN (SELECT ... LIMIT n)`, the planner may run the subquery once per outer row, and each run
-- skips the rows that the previous run locked.
--
-- `unsettled + 0` matches no index, so the outer UPDATE can only visit the rows in the array. With `unsettled = 0`, the planner may
-- scan all pending rows when its statistics say that there are none.
--
-- Concurrent claims have to scan past each other's locked rows. To limit their number, a claim with `gives_way` must get one of its
-- route's four advisory locks. $8 is the second half of the lock keys, and the first halves spell "outd" to "outg".
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $4,
    leased_until = statement_timestamp() + $5 * interval '1 microsecond'
WHERE o.ctid = ANY(ARRAY(
        SELECT ctid FROM "public"."outbox"
        WHERE topic = $1 COLLATE "C" AND version = $2 AND state = 'pending' AND unsettled = 0
            AND available_at <= LEAST(statement_timestamp(),
                timestamptz 'epoch' + $6 * interval '1 microsecond')
            AND available_at >= GREATEST(timestamptz 'epoch',
                timestamptz 'epoch' + $7 * interval '1 microsecond')
            AND (SELECT $8::int IS NULL
                OR pg_try_advisory_xact_lock(1869968484, $8) OR pg_try_advisory_xact_lock(1869968485, $8)
                OR pg_try_advisory_xact_lock(1869968486, $8) OR pg_try_advisory_xact_lock(1869968487, $8))
        ORDER BY available_at, id
        LIMIT $3
        FOR UPDATE SKIP LOCKED))
    AND o.state = 'pending' AND o.unsettled + 0 = 0
RETURNING o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, statement_timestamp(), o.ctid;

-- name: expired
SELECT id, attempts, unsettled FROM "public"."outbox"
WHERE topic = $1 COLLATE "C" AND version = $2 AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= LEAST(statement_timestamp(), timestamptz 'epoch' + $4 * interval '1 microsecond')
    AND leased_until >= GREATEST(timestamptz 'epoch', timestamptz 'epoch' + $5 * interval '1 microsecond')
ORDER BY leased_until, id
LIMIT $3
FOR UPDATE SKIP LOCKED;

-- name: reclaim
-- Comparing with an array prevents a hash join or merge join, either of which may start by reading the whole table.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = taken.unsettled,
    fencing_token = $3,
    leased_until = statement_timestamp() + $4 * interval '1 microsecond'
FROM unnest($1::uuid[], $2::int[]) AS taken (id, unsettled)
WHERE o.id = ANY(ARRAY[taken.id]) AND o.unsettled + 0 > 0 AND o.state IN ('pending', 'processing')
    AND o.leased_until <= statement_timestamp()
RETURNING o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, statement_timestamp();

-- name: dead_letter
UPDATE "public"."outbox" AS o
SET state = 'dead', unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = statement_timestamp(),
    errors = (CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
        || jsonb_build_array(jsonb_build_object('attempt', o.attempts,
            'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', $2::text))
WHERE o.id = ANY($1::uuid[]) AND o.unsettled + 0 > 0 AND o.state IN ('pending', 'processing')
    AND o.leased_until <= statement_timestamp()
RETURNING o.id;
