-- name: by_id
SELECT {{message_row_columns}}
FROM "main"."outbox" AS o
WHERE o.id = ?1;

-- name: by_ids
SELECT {{message_row_columns}}
FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1));

-- name: by_dedup_key
-- Without a subscriber, finds the published message, or else one of its copies.
SELECT {{message_row_columns}}
FROM "main"."outbox" AS o INDEXED BY "outbox_dedup_keys"
WHERE o.topic = ?1 AND o.dedup_key = ?3 AND ?2 IN ('', o.subscriber)
ORDER BY o.subscriber
LIMIT 1;

-- name: copies
SELECT {{message_row_columns}}
FROM "main"."outbox" AS o INDEXED BY "outbox_copies"
WHERE o.message_id = ?1;

-- name: discarded
SELECT id, topic, subscriber, version, key, attempts, redrives, errors, created_at, died_at, reason, discarded_at, message_id
FROM "main"."outbox_discarded"
WHERE id = ?1;

-- name: discarded_copies
SELECT id, topic, subscriber, version, key, attempts, redrives, errors, created_at, died_at, reason, discarded_at, message_id
FROM "main"."outbox_discarded"
WHERE message_id = ?1;

-- name: headers
SELECT headers FROM "main"."outbox" WHERE id = ?1;

-- name: contents
SELECT payload, headers FROM "main"."outbox" WHERE id = ?1;

-- name: pending
-- Reads a route's next page of rows from the index for their state, newest first, and returns those with the given key. The last
-- row of the page is always returned, to show how far the scan got. If no key is given, all rows match. After the route, it binds
-- the key, the cursor's time and id, and the page size.
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?8, ?8 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.available_at AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
            AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= ifnull(?9, 9223372036854775807)
            AND (?9 IS NULL OR (o.available_at, o.id) < (?9, ?10))
        ORDER BY o.available_at DESC, o.id DESC
        LIMIT ?11))
WHERE found OR n = looked
ORDER BY n;

-- name: leased
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?8, ?8 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.leased_until AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
            AND o.unsettled > 0 AND o.leased_until <= ifnull(?9, 9223372036854775807)
            AND (?9 IS NULL OR (o.leased_until, o.id) < (?9, ?10))
        ORDER BY o.leased_until DESC, o.id DESC
        LIMIT ?11))
WHERE found OR n = looked
ORDER BY n;

-- name: dead
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?8, ?8 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, ifnull(o.settled_at, o.created_at) AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
            AND o.state = 'dead' AND ifnull(o.settled_at, o.created_at) <= ifnull(?9, 9223372036854775807)
            AND (?9 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?9, ?10))
        ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT ?11))
WHERE found OR n = looked
ORDER BY n;

-- name: delivered
SELECT id, at, found, n FROM (
    SELECT id, at, ifnull(key = ?8, ?8 IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, ifnull(o.settled_at, o.created_at) AS at, o.key FROM "main"."outbox" AS o INDEXED BY "outbox_kept"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
            AND o.state = 'delivered' AND ifnull(o.settled_at, o.created_at) <= ifnull(?9, 9223372036854775807)
            AND (?9 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?9, ?10))
        ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT ?11))
WHERE found OR n = looked
ORDER BY n;
