-- name: by_id
SELECT o.id, o.topic, o.version, o.key, o.dedup_key, o.state, o.attempts, o.redrives, o.errors::text, o.created_at,
    o.available_at, o.leased_until, o.settled_at, o.fencing_token, statement_timestamp()
FROM "public"."outbox" AS o
WHERE o.id = $1;

-- name: by_dedup_key
SELECT o.id, o.topic, o.version, o.key, o.dedup_key, o.state, o.attempts, o.redrives, o.errors::text, o.created_at,
    o.available_at, o.leased_until, o.settled_at, o.fencing_token, statement_timestamp()
FROM "public"."outbox" AS o
WHERE o.topic = $1 COLLATE "C" AND o.dedup_key = $2 COLLATE "C";

-- name: lane
-- Waiting and in-flight rows of a lane look the same, and only the lane's row in `outbox_duties` distinguishes them.
SELECT ($2::uuid = ANY(in_hand))::int::bigint, leased_until, fencing_token FROM "public"."outbox_duties" WHERE name = $1;

-- name: discarded
SELECT o.id, o.topic, o.version, o.key, o.attempts, o.redrives, o.errors::text, o.created_at, o.died_at, o.reason,
    o.discarded_at
FROM "public"."outbox_discarded" AS o
WHERE o.id = $1;

-- name: contents
SELECT o.payload::text, o.headers::text FROM "public"."outbox" AS o WHERE o.id = $1;

-- name: pending
-- Reads the next page of rows from the index for their state, newest first, and returns those with the given key. The last row of
-- the page is always returned, to show how far the scan got. If no key is given, all rows match.
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $3, $3::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.available_at AS at, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.state = 'pending' AND o.unsettled = 0
            AND o.available_at <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (o.available_at, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY o.available_at DESC, o.id DESC
        LIMIT $6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: leased
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $3, $3::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, o.leased_until AS at, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.unsettled > 0
            AND o.leased_until <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (o.leased_until, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY o.leased_until DESC, o.id DESC
        LIMIT $6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: in_lane
-- Searches the waiting rows of a lane, excluding those in flight.
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $3, $3::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        (SELECT o.id, o.available_at AS at, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.state = 'pending' AND o.unsettled = 0
            AND o.available_at <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (o.available_at, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY o.available_at DESC, o.id DESC
        LIMIT $6)
        UNION ALL
        (SELECT o.id, o.leased_until, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.unsettled > 0 AND o.fencing_token = '00000000-0000-0000-0000-000000000000'
            AND o.id <> ALL(ARRAY(SELECT unnest(in_hand) FROM "public"."outbox_duties" WHERE name = $1))
            AND o.leased_until <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (o.leased_until, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY o.leased_until DESC, o.id DESC
        LIMIT $6)
        ORDER BY at DESC, id DESC
        LIMIT $6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: in_hand
SELECT id, at, found::int::bigint, n FROM (
    SELECT o.id, o.available_at AS at, coalesce(o.key = $3, $3::text IS NULL) AS found,
        row_number() OVER (ORDER BY o.available_at DESC, o.id DESC) AS n, count(*) OVER () AS looked
    FROM "public"."outbox" AS o
    WHERE o.id = ANY(ARRAY(SELECT unnest(in_hand) FROM "public"."outbox_duties" WHERE name = $1))
        AND o.unsettled + 0 > 0 AND o.topic || '' = $1 AND o.version + 0 = $2
        AND ($4::bigint IS NULL
            OR (o.available_at, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
    ORDER BY o.available_at DESC, o.id DESC
    LIMIT $6) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: dead
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $3, $3::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, coalesce(o.settled_at, o.created_at) AS at, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.state = 'dead'
            AND coalesce(o.settled_at, o.created_at) <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (coalesce(o.settled_at, o.created_at), o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT $6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;

-- name: delivered
SELECT id, at, found::int::bigint, n FROM (
    SELECT id, at, coalesce(key = $3, $3::text IS NULL) AS found, row_number() OVER (ORDER BY at DESC, id DESC) AS n,
        count(*) OVER () AS looked
    FROM (
        SELECT o.id, coalesce(o.settled_at, o.created_at) AS at, o.key FROM "public"."outbox" AS o
        WHERE o.topic = $1 COLLATE "C" AND o.version = $2 AND o.state = 'delivered'
            AND coalesce(o.settled_at, o.created_at) <= coalesce(timestamptz 'epoch' + $4 * interval '1 microsecond', 'infinity')
            AND ($4::bigint IS NULL
                OR (coalesce(o.settled_at, o.created_at), o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond', $5::uuid))
        ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
        LIMIT $6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;
