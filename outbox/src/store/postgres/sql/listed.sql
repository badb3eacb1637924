-- name: due
-- Selects only the ids, so that an unreadable value in another column cannot fail the query.
SELECT id FROM "public"."outbox"
WHERE {{in_bound_route}} AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL
    AND available_at <= LEAST(statement_timestamp(), $7) AND NOT {{has_subscribers}}
ORDER BY available_at, seq, id
LIMIT $6;

-- name: expired
SELECT id FROM "public"."outbox"
WHERE {{in_bound_route}} AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= LEAST(statement_timestamp(), $7)
ORDER BY leased_until, id
LIMIT $6;

-- name: newest_untried
-- A postponement gives the attempt back, but sets `settled_at`.
SELECT id FROM (
    SELECT id, available_at, seq, attempts, settled_at FROM "public"."outbox"
    WHERE {{in_bound_route}} AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL
        AND available_at <= LEAST(statement_timestamp(), $7) AND NOT {{has_subscribers}}
    ORDER BY available_at DESC, seq DESC, id DESC
    LIMIT 10000) AS newest
WHERE attempts = 0 AND settled_at IS NULL
ORDER BY available_at DESC, seq DESC, id DESC
LIMIT $6;

-- name: claim
-- `unsettled + 0` matches no partial index, which forces a lookup by id. A row may have been given a lane since it was listed.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $2, claimed_by = $3,
    leased_until = statement_timestamp() + $4 * interval '1 microsecond'
WHERE o.id = ANY(ARRAY(SELECT id FROM "public"."outbox" WHERE id = ANY($1::uuid[]) FOR UPDATE SKIP LOCKED))
    AND o.state = 'pending' AND o.unsettled + 0 = 0 AND o.lane = 0 AND o.available_at <= statement_timestamp()
RETURNING {{claimed_columns}};

-- name: reclaim
SELECT id, attempts, unsettled, {{bytes}} FROM "public"."outbox"
WHERE id = ANY($1::uuid[]) AND unsettled + 0 > 0 AND state IN ('pending', 'processing')
    AND leased_until <= statement_timestamp()
ORDER BY leased_until, id
FOR UPDATE SKIP LOCKED;

-- name: oldest_due
-- Binds a route, and whether the caller fans out.
SELECT o.id FROM "public"."outbox" AS o
WHERE {{queue_hash_is($1, $2)}}
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
    AND {{is_waiting}} AND o.available_at <= statement_timestamp() AND ($8 OR NOT {{has_subscribers}})
ORDER BY o.available_at, o.seq, o.id
LIMIT 1;

-- name: oldest_follower
SELECT o.id FROM "public"."outbox" AS o
WHERE {{queue_hash_is($1, $2)}}
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
    AND o.unsettled > 0 AND o.attempts = 0 AND o.leased_until <= statement_timestamp() AND NOT {{has_subscribers}}
ORDER BY o.leased_until
LIMIT 1;

-- name: wait
SELECT id FROM "public"."outbox" WHERE id = $1 FOR UPDATE;
