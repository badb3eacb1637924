-- name: delivered_routes
-- Finds each route with one index descent.
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share FROM "public"."outbox" WHERE state = 'delivered'
        ORDER BY 1, 2, 3, 4, 5, 6, 7 LIMIT 1)
    UNION ALL
    SELECT later.* FROM route AS r, LATERAL (
        SELECT topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share FROM "public"."outbox"
        WHERE state = 'delivered' AND (topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share)
            > (r.topic, r.subscriber, r.lane, r.blocked_key, r.version, r.sealed, r.share)
        ORDER BY 1, 2, 3, 4, 5, 6, 7 LIMIT 1) AS later
)
SELECT * FROM route;

-- name: delivered_count
SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
    WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state = 'delivered'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
            LIMIT $9) AS few;

-- name: delivered_purge
-- The outer WHERE repeats every condition, because a row may have been redriven while this statement waited. It compares the state
-- through an expression that matches no index, so that the planner visits only the rows in the array.
DELETE FROM "public"."outbox" AS o
WHERE o.ctid = ANY(ARRAY(
        SELECT o.ctid FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state = 'delivered'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
        ORDER BY coalesce(o.settled_at, o.created_at), o.id
        LIMIT $9
        FOR UPDATE SKIP LOCKED))
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state || '' = 'delivered'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
        AND (o.remembered_until IS NULL
            AND coalesce(o.settled_at, o.created_at) + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
                > statement_timestamp() AND o.dedup_window_ms > 0) IS NOT TRUE
    AND {{is_stub_of_replace}} IS NOT TRUE;

-- name: delivered_remember
-- Removes the contents of those of the next rows to purge whose dedup window is still open. See `remember` in `settle.sql`.
UPDATE "public"."outbox" AS o
SET payload = 'null', headers = NULL, errors = '[]', sealed = false,
    remembered_until = coalesce(o.settled_at, o.created_at)
        + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond',
    settled_at = coalesce(o.settled_at, o.created_at)
        + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
WHERE o.id = ANY(ARRAY(
        SELECT o.id FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state = 'delivered'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
        ORDER BY coalesce(o.settled_at, o.created_at), o.id
        LIMIT $9
        FOR UPDATE SKIP LOCKED))
    AND o.state || '' = 'delivered' AND o.dedup_window_ms > 0 AND o.remembered_until IS NULL
    AND coalesce(o.settled_at, o.created_at) + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
        > statement_timestamp();

-- name: forget_next
-- The second column says whether the row is a stub that the next `replace` needs.
SELECT o.id, {{is_stub_of_replace}} AND (SELECT true FROM "public"."outbox" AS copy
    WHERE copy.message_id = o.id AND copy.state || '' <> 'delivered' LIMIT 1)
FROM "public"."outbox" AS o WHERE o.remembered_until <= statement_timestamp() ORDER BY o.remembered_until LIMIT $1;

-- name: remember_longer
UPDATE "public"."outbox" AS o
SET (remembered_until, settled_at) = (SELECT at, at FROM (SELECT statement_timestamp()
    + LEAST(GREATEST(statement_timestamp() - o.available_at, '10 seconds'), '24 hours') AS at) AS later)
WHERE o.id = ANY(ARRAY(SELECT id FROM "public"."outbox" WHERE id = ANY(ARRAY(SELECT unnest($1::uuid[]))) FOR UPDATE SKIP LOCKED))
    AND o.state || '' = 'delivered' AND (o.remembered_until <= statement_timestamp()) IS TRUE;

-- name: forget
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT id FROM "public"."outbox" WHERE id = ANY(ARRAY(SELECT unnest($1::uuid[]))) FOR UPDATE SKIP LOCKED))
    AND o.state || '' = 'delivered' AND (o.remembered_until <= statement_timestamp()) IS TRUE;

-- name: dead_routes
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share FROM "public"."outbox" WHERE state = 'dead'
        ORDER BY 1, 2, 3, 4, 5, 6, 7 LIMIT 1)
    UNION ALL
    SELECT later.* FROM route AS r, LATERAL (
        SELECT topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share FROM "public"."outbox"
        WHERE state = 'dead' AND (topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share)
            > (r.topic, r.subscriber, r.lane, r.blocked_key, r.version, r.sealed, r.share)
        ORDER BY 1, 2, 3, 4, 5, 6, 7 LIMIT 1) AS later
)
SELECT * FROM route;

-- name: dead_count
SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
    WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state = 'dead'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
            LIMIT $9) AS few;

-- name: dead_purge
DELETE FROM "public"."outbox" AS o
WHERE o.ctid = ANY(ARRAY(
        SELECT o.ctid FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state = 'dead'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond'
        ORDER BY coalesce(o.settled_at, o.created_at), o.id
        LIMIT $9
        FOR UPDATE SKIP LOCKED))
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
        AND o.state || '' = 'dead'
        AND coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch' + $8 * interval '1 microsecond';

-- name: notes_queues
SELECT DISTINCT topic, subscriber FROM "public"."outbox_discarded"
WHERE discarded_at <= timestamptz 'epoch' + $1 * interval '1 microsecond';

-- name: notes_count
-- The second parameter is NULL for all queues, or a JSON array of `topic@subscriber`.
SELECT count(*) FROM (SELECT FROM "public"."outbox_discarded" AS o
    WHERE o.discarded_at <= timestamptz 'epoch' + $1 * interval '1 microsecond'
        AND ($2::text IS NULL OR o.topic || '@' || o.subscriber IN (SELECT jsonb_array_elements_text($2::text::jsonb)))
    LIMIT $3) AS few;

-- name: notes_purge
-- This purge and those below do not lock rows first. That would need the UPDATE privilege, which a relay does not have on these
-- tables.
DELETE FROM "public"."outbox_discarded" AS o
WHERE o.id = ANY(ARRAY(
        SELECT o.id FROM "public"."outbox_discarded" AS o
        WHERE o.discarded_at <= timestamptz 'epoch' + $1 * interval '1 microsecond'
            AND ($2::text IS NULL OR o.topic || '@' || o.subscriber IN (SELECT jsonb_array_elements_text($2::text::jsonb)))
        ORDER BY o.discarded_at, o.id
        LIMIT $3))
    AND o.discarded_at <= timestamptz 'epoch' + $1 * interval '1 microsecond';

-- name: acquire_lock
-- A single statement, so that only one of two competing relays gets the lock.
INSERT INTO "public"."outbox_locks" AS held (name, holder, held_until)
VALUES ($1, $2, statement_timestamp() + $3 * interval '1 microsecond')
ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE held.holder = excluded.holder OR held.held_until <= statement_timestamp()
RETURNING held.name;

-- name: release_lock
UPDATE "public"."outbox_locks" SET held_until = timestamptz 'epoch' WHERE name = $1 AND holder = $2;

-- name: has_inbox
-- Returns a row if the inbox exists and this role may purge it. Selecting from a table refreshes the session's catalog cache, so
-- that it sees tables created by other sessions.
SELECT 1 FROM pg_catalog.pg_class
WHERE oid = to_regclass('"public"."outbox_inbox"') AND has_table_privilege(oid, 'SELECT')
    AND has_table_privilege(oid, 'DELETE');

-- name: received_count
SELECT count(*) FROM (SELECT FROM "public"."outbox_inbox" AS i
    WHERE i.handled_at <= timestamptz 'epoch' + $1 * interval '1 microsecond' LIMIT $2) AS few;

-- name: received_purge
DELETE FROM "public"."outbox_inbox" AS i
WHERE i.ctid = ANY(ARRAY(
        SELECT i.ctid FROM "public"."outbox_inbox" AS i
        WHERE i.handled_at <= timestamptz 'epoch' + $1 * interval '1 microsecond'
        ORDER BY i.handled_at
        LIMIT $2))
    AND i.handled_at <= timestamptz 'epoch' + $1 * interval '1 microsecond';

-- name: journal_count
SELECT count(*) FROM (SELECT FROM "public"."outbox_journal" AS j
    WHERE j.at <= timestamptz 'epoch' + $1 * interval '1 microsecond' LIMIT $2) AS few;

-- name: journal_purge
DELETE FROM "public"."outbox_journal" AS j
WHERE j.ctid = ANY(ARRAY(
        SELECT j.ctid FROM "public"."outbox_journal" AS j
        WHERE j.at <= timestamptz 'epoch' + $1 * interval '1 microsecond'
        ORDER BY j.at
        LIMIT $2))
    AND j.at <= timestamptz 'epoch' + $1 * interval '1 microsecond';
