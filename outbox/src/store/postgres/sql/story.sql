-- name: by_id
-- A claim does not update an unwritten row of a lane. Only the lane's own row says whether the message is in flight, and has its
-- lease.
{{select_message_rows}}
WHERE o.id = $1;

-- name: by_ids
{{select_message_rows}}
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])));

-- name: by_dedup_key
-- Without a subscriber, finds the published message, or else one of its copies.
{{select_message_rows}}
WHERE o.topic = $1 COLLATE "C" AND o.dedup_key = $3 COLLATE "C" AND $2 IN ('', o.subscriber)
ORDER BY o.subscriber
LIMIT 1;

-- name: copies
{{select_message_rows}}
WHERE o.message_id = $1;

-- name: discarded
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors::text, o.created_at, o.died_at, o.reason,
    o.discarded_at, o.message_id
FROM "public"."outbox_discarded" AS o
WHERE o.id = $1;

-- name: discarded_copies
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors::text, o.created_at, o.died_at, o.reason,
    o.discarded_at, o.message_id
FROM "public"."outbox_discarded" AS o
WHERE o.message_id = $1;

-- name: headers
SELECT o.headers::text FROM "public"."outbox" AS o WHERE o.id = $1;

-- name: contents
SELECT o.payload::text, o.headers::text FROM "public"."outbox" AS o WHERE o.id = $1;

-- name: seq
SELECT o.seq FROM "public"."outbox" AS o WHERE o.id = $1;

-- name: pending
-- Reads a route's next page of rows from the index for their state, newest first, and returns those with the given key. The last
-- row of the page is always returned, to show how far the scan got. If no key is given, all rows match. After the route, it binds
-- the key, the cursor's time and id, the page size, the cursor's `seq`, and the phase.
--
-- The second branch reads the unwritten rows of a lane, except those in flight.
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $8, $8::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, seq DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        (SELECT o.id, o.available_at AS at, o.seq, o.key FROM "public"."outbox" AS o
        WHERE {{queue_hash_is($1, $2)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND {{is_waiting}}
            AND ($9::bigint IS NULL
                OR (o.available_at, o.seq, o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $12, $10::uuid))
        ORDER BY o.available_at DESC, o.seq DESC, o.id DESC
        LIMIT $11)
        UNION ALL
        (SELECT o.id, o.available_at, o.seq, o.key FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND o.state = 'pending' AND o.fencing_token IS NOT NULL AND $3 > 0 AND $4 = 0
            AND o.id NOT IN (SELECT unnest(in_flight) FROM "public"."outbox_lanes" WHERE (topic, subscriber, lane) = ($1, $2, $3))
            AND ($9::bigint IS NULL
                OR (o.available_at, o.seq, o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $12, $10::uuid))
        ORDER BY o.available_at DESC, o.seq DESC, o.id DESC
        LIMIT $11)
        ORDER BY at DESC, seq DESC, id DESC
        LIMIT $11) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: leased
-- The second branch reads the unwritten rows that a lane has in flight. `state || ''` matches no index, which forces a lookup by
-- id.
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $8, $8::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        (SELECT o.id, o.leased_until AS at, o.key FROM "public"."outbox" AS o
        WHERE {{queue_hash_is($1, $2)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND o.unsettled > 0
            AND o.leased_until <= coalesce(timestamptz 'epoch' + $9 * interval '1 microsecond', 'infinity')
            AND ($9::bigint IS NULL
                OR (o.leased_until, o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $10::uuid))
        ORDER BY o.leased_until DESC, o.id DESC
        LIMIT $11)
        UNION ALL
        SELECT o.id, o.available_at, o.key FROM "public"."outbox" AS o
        WHERE o.id = ANY(ARRAY(SELECT unnest(in_flight) FROM "public"."outbox_lanes" WHERE (topic, subscriber, lane) = ($1, $2, $3)))
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND o.state || '' = 'pending' AND o.fencing_token IS NOT NULL AND $3 > 0 AND $4 = 0
            AND ($9::bigint IS NULL OR (o.available_at, o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $10::uuid))
        ORDER BY at DESC, id DESC
        LIMIT $11) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: dead
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $8, $8::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, coalesce(o.settled_at, o.created_at) AS at, o.key FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND o.state = 'dead'
            AND coalesce(o.settled_at, o.created_at) <= coalesce(timestamptz 'epoch' + $9 * interval '1 microsecond', 'infinity')
            AND ($9::bigint IS NULL
                OR (coalesce(o.settled_at, o.created_at), o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $10::uuid))
        ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT $11) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: delivered
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $8, $8::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, coalesce(o.settled_at, o.created_at) AS at, o.key FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ($1, $2, $3, $4, $5, $6, $7)
            AND o.state = 'delivered'
            AND coalesce(o.settled_at, o.created_at) <= coalesce(timestamptz 'epoch' + $9 * interval '1 microsecond', 'infinity')
            AND ($9::bigint IS NULL
                OR (coalesce(o.settled_at, o.created_at), o.id) < (timestamptz 'epoch' + $9 * interval '1 microsecond', $10::uuid))
        ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT $11) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;
