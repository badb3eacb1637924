-- name: by_id
SELECT o.id, o.topic, o.version, o.key, o.dedup_key, o.state, o.attempts, o.redrives, o.errors, o.created_at,
    o.available_at, o.leased_until, o.settled_at, o.fencing_token, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
FROM "main"."outbox" AS o
WHERE o.id = ?1;

-- name: by_dedup_key
SELECT o.id, o.topic, o.version, o.key, o.dedup_key, o.state, o.attempts, o.redrives, o.errors, o.created_at,
    o.available_at, o.leased_until, o.settled_at, o.fencing_token, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
FROM "main"."outbox" AS o INDEXED BY "outbox_dedup"
WHERE o.topic = ?1 AND o.dedup_key = ?2;

-- name: discarded
SELECT id, topic, version, key, attempts, redrives, errors, created_at, died_at, reason, discarded_at
FROM "main"."outbox_discarded"
WHERE id = ?1;

-- name: contents
SELECT payload, headers FROM "main"."outbox" WHERE id = ?1;

-- name: pending
-- Reads the next page of rows from the index for their state, newest first, and returns those with the given key. The last row of
-- the page is always returned, to show how far the scan got. If no key is given, all rows match.
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?3, ?3 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.available_at AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = ?1 AND o.version = ?2 AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= ifnull(?4, 9223372036854775807)
            AND (?4 IS NULL OR (o.available_at, o.id) < (?4, ?5))
        ORDER BY o.available_at DESC, o.id DESC
        LIMIT ?6))
WHERE found OR n = looked
ORDER BY n;

-- name: leased
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?3, ?3 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.leased_until AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
        WHERE o.topic = ?1 AND o.version = ?2 AND o.unsettled > 0 AND o.leased_until <= ifnull(?4, 9223372036854775807)
            AND (?4 IS NULL OR (o.leased_until, o.id) < (?4, ?5))
        ORDER BY o.leased_until DESC, o.id DESC
        LIMIT ?6))
WHERE found OR n = looked
ORDER BY n;

-- name: dead
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?3, ?3 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, ifnull(o.settled_at, o.created_at) AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_dead_route"
        WHERE o.topic = ?1 AND o.version = ?2 AND o.state = 'dead' AND ifnull(o.settled_at, o.created_at) <= ifnull(?4, 9223372036854775807)
            AND (?4 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?4, ?5))
        ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT ?6))
WHERE found OR n = looked
ORDER BY n;

-- name: delivered
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?3, ?3 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, ifnull(o.settled_at, o.created_at) AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_delivered"
        WHERE o.topic = ?1 AND o.version = ?2 AND o.state = 'delivered' AND ifnull(o.settled_at, o.created_at) <= ifnull(?4, 9223372036854775807)
            AND (?4 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?4, ?5))
        ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT ?6))
WHERE found OR n = looked
ORDER BY n;
