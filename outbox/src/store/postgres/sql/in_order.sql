-- The statements that read the rows of an ordered topic in order. `in_order.rs` assembles the claim from several blocks, starting
-- with `places`. $1 and $2 are always the topic and the subscriber.
--
-- A lane has two kinds of pending rows. An *unwritten* row has not been updated since its publish, which gave it a fencing token. It
-- is in the index `outbox_in_lanes`, and a claim only reads it. A *written* row has no token, and is in the index `outbox_waiting`.
-- Most claims find only unwritten rows, and use the shorter statement in `unwritten.sql`.

-- name: probe
-- $3 lists the lanes, and $4 their watermarks. Returns a row for lane 0, which also describes the queue, and then a row for each
-- lane. The unnamed handler reports its outages under the plain topic.
{{variants}}, scanned AS MATERIALIZED (
    SELECT lane, 0::bigint AS blocked_key, watermark, n
    FROM unnest(0::smallint || $3::smallint[], timestamptz 'epoch' || $4::timestamptz[]) WITH ORDINALITY AS asked (lane, watermark, n)
    ORDER BY n
)
SELECT (SELECT min(available_at) FROM variants WHERE variants.lane = scanned.lane),
    CASE WHEN scanned.lane = 0 THEN (
        SELECT min(o.leased_until) FROM "public"."outbox" AS o
        WHERE {{queue_hash_is($1, $2)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, 0) AND o.unsettled > 0 AND o.state IN ('pending', 'processing')
    ) ELSE (
        SELECT o.available_at FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, scanned.lane)
            AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            AND o.available_at >= scanned.watermark
        ORDER BY o.available_at LIMIT 1
    ) END,
    LEAST(statement_timestamp(), $5),
    EXISTS (SELECT FROM "public"."outbox_pauses" WHERE topic IN ($1, '*') AND subscriber IN ('', $2)),
    {{has_subscribers}},
    (SELECT until FROM "public"."outbox_outages" WHERE topic = $1 AND subscriber = CASE $2 WHEN '(unnamed)' THEN '' ELSE $2 END)
FROM scanned
ORDER BY scanned.n;

-- name: places
-- The common start of the statements that take the next rows. $3 to $5 list the places to read, each a lane or a key's queue: the
-- lane, the blocked key and the limit. $7 is the relay, and $8 the token with which it recovered the lanes. The lanes are locked in
-- order, so that two statements cannot deadlock.
--
-- A transaction that changes a lane's rows without holding the lane also changes `held_until`. These statements may still see the
-- old rows in their snapshot. In that case `seen` and the locked row differ, and they return nothing.
--
-- $6 is true if no probe came before the statement. It then makes the probe's checks itself.
--
-- `bound` is the position before which rows may be taken. It is the current time, or the position of the earliest row that is in no
-- lane yet, because that row may have the same key as any later row.
{{variants}}, held AS MATERIALIZED (
    SELECT locked.lane FROM (SELECT DISTINCT unnest($3::smallint[]) AS lane ORDER BY lane) AS asked, LATERAL (
        SELECT l.lane FROM "public"."outbox_lanes" AS l
        WHERE (l.topic, l.subscriber, l.lane) = ($1, $2, asked.lane)
            AND l.holder = $7 AND l.fencing_token = $8 AND l.held_until > statement_timestamp()
            AND l.held_until = (SELECT seen.held_until FROM "public"."outbox_lanes" AS seen
                WHERE (seen.topic, seen.subscriber, seen.lane) = ($1, $2, l.lane))
        FOR NO KEY UPDATE) AS locked
    WHERE NOT $6 OR NOT (
        {{is_withheld}})
), places AS MATERIALIZED (
    SELECT * FROM unnest($3::smallint[], $4::bigint[], $5::bigint[]) AS asked (lane, blocked_key, most)
    WHERE lane = ANY(ARRAY(SELECT lane FROM held))
), scanned AS (
    SELECT lane, blocked_key FROM places
    UNION ALL
    SELECT 0::smallint, 0
), bound AS MATERIALIZED (
    SELECT available_at, seq, id FROM variants WHERE lane = 0
    UNION ALL
    SELECT o.available_at, o.seq, o.id FROM "public"."outbox" AS o
    WHERE {{queue_hash_is($1, $2)}}
        AND (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, 0) AND o.unsettled > 0 AND o.state IN ('pending', 'processing')
    UNION ALL
    SELECT LEAST(statement_timestamp(), $9), 9223372036854775807, uuid 'ffffffff-ffff-ffff-ffff-ffffffffffff'
    ORDER BY available_at, seq, id
    LIMIT 1
);

-- name: merged
-- Merges the written rows of all variants with the unwritten rows that are not in flight ($13). A dead letter blocks its key's queue.
-- $10 and $11 are the versions that the relay reads.
--
-- `ready` cuts each place at the first row that cannot be claimed. There is rarely such a row, which its first condition checks only
-- once. `taken` has the earliest published rows across all places, because those rows share table pages.
, found AS MATERIALIZED (
    SELECT places.lane, places.blocked_key, row.*
    FROM places, bound, LATERAL (
        SELECT few.*, few.version NOT BETWEEN $10 AND $11 OR (few.retry_at > statement_timestamp()) IS TRUE AS stops
        FROM (
            SELECT written.* FROM variants AS v, LATERAL (
                SELECT o.id, o.ctid AS row, o.available_at, o.seq, o.version, o.retry_at, true AS is_written
                FROM "public"."outbox" AS o
                WHERE {{queue_hash_is($1, $2)}}
                    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
                        = ($1, $2, v.lane, v.blocked_key, v.version, v.sealed, v.share)
                    AND {{is_waiting}} AND o.available_at >= v.available_at
                    AND (o.available_at, o.seq, o.id) < (bound.available_at, bound.seq, bound.id)
                ORDER BY o.available_at, o.seq, o.id
                LIMIT places.most) AS written
            WHERE (v.lane, v.blocked_key) = (places.lane, places.blocked_key)
            UNION ALL
            (SELECT o.id, o.ctid, o.available_at, o.seq, o.version, NULL, false
            FROM "public"."outbox" AS o
            WHERE places.blocked_key = 0 AND (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, places.lane)
                AND o.state = 'pending' AND o.fencing_token IS NOT NULL
                AND (o.available_at, o.seq, o.id) < (bound.available_at, bound.seq, bound.id)
                AND o.id NOT IN (SELECT unnest($13::uuid[]))
            ORDER BY o.available_at, o.seq, o.id
            LIMIT places.most)) AS few
        ORDER BY few.available_at, few.seq, few.id
        LIMIT places.most) AS row
    WHERE places.blocked_key = 0 OR (SELECT dead.id FROM "public"."outbox" AS dead
        WHERE (dead.topic COLLATE "C", dead.subscriber, dead.lane, dead.blocked_key) = ($1, $2, places.lane, places.blocked_key)
            AND dead.state = 'dead'
        ORDER BY dead.version, dead.sealed, dead.share LIMIT 1) IS NULL
), stop AS MATERIALIZED (
    SELECT DISTINCT ON (lane, blocked_key) lane, blocked_key, available_at, seq, id FROM found
    WHERE stops
    ORDER BY lane, blocked_key, available_at, seq, id
), ready AS NOT MATERIALIZED (
    SELECT * FROM found
    WHERE NOT EXISTS (SELECT FROM stop) OR NOT EXISTS (SELECT FROM stop
        WHERE (stop.lane, stop.blocked_key) = (found.lane, found.blocked_key)
            AND (stop.available_at, stop.seq, stop.id) <= (found.available_at, found.seq, found.id))
), taken AS MATERIALIZED (
    SELECT id, lane, row, is_written FROM ready
    ORDER BY available_at, seq, id
    LIMIT $12
);

-- name: fitting
-- Cuts `taken` at $18 bytes, and leaves all rows to the fan-out if they need one. A materialized query is read in the order in which it
-- was computed.
, sized AS MATERIALIZED (
    SELECT taken.*, (SELECT {{bytes}} FROM "public"."outbox" AS o WHERE o.ctid = taken.row) AS bytes FROM taken
    WHERE NOT {{has_subscribers}}
), fitting AS MATERIALIZED (
    SELECT * FROM sized LIMIT {{rows_that_fit($18, $12)}}
);

-- name: in_flight
-- Records the in-flight rows of each lane that the claim takes rows from: the new rows, plus those already in flight, which are the
-- slice of $13 from $14 to $15. Comparing the topic with an array makes the planner look up each lane separately.
, in_flight AS (
    UPDATE "public"."outbox_lanes" AS l
    SET in_flight = claimed.ids || (
            SELECT ($13::uuid[])[min(place.first):max(place.last)]
            FROM unnest($3::smallint[], $14::int[], $15::int[]) AS place (lane, first, last)
            WHERE place.lane = claimed.lane AND place.first <= place.last),
        leased_until = statement_timestamp() + $16
    FROM (SELECT $1 AS topic, $2 AS subscriber, lane, array_agg(id) AS ids FROM fitting GROUP BY lane) AS claimed
    WHERE l.topic = ANY(ARRAY[claimed.topic]) AND (l.subscriber, l.lane) = (claimed.subscriber, claimed.lane)
);

-- name: claim
-- Written rows are claimed with an UPDATE, which gives them the token $17. It waits for a locked row, because skipping the row would
-- let the next message of its key overtake it.
, written AS (
    UPDATE "public"."outbox" AS o
    SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $17, claimed_by = $7,
        leased_until = statement_timestamp() + $16, retry_at = NULL
    WHERE o.id = ANY(ARRAY(SELECT id FROM fitting WHERE is_written))
        AND o.state || '' = 'pending' AND o.unsettled + 0 = 0
    RETURNING {{claimed_columns}}, o.version, {{last_failed_attempt}}, o.sealed, o.seq, o.fencing_token
)
SELECT * FROM written
UNION ALL
SELECT o.id, o.key, o.payload, o.headers, LEAST(o.attempts + 1, 2000000000), o.created_at, o.available_at, o.message_id,
    o.expires_from, o.expires_after_ms, o.on_expiry, o.dedup_window_ms, {{last_failure(0)}}, statement_timestamp(), o.version,
    {{last_failed_attempt}}, o.sealed, o.seq, o.fencing_token
FROM "public"."outbox" AS o
WHERE o.ctid = ANY(ARRAY(SELECT row FROM fitting WHERE NOT is_written));

-- name: unsorted
-- Locks the $3 earliest due rows that are in no lane. The outer conditions match no index, which forces a lookup by id.
{{variants}}, scanned AS (
    SELECT 0::smallint AS lane, 0::bigint AS blocked_key
)
SELECT o.id, o.key FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(
        SELECT due.id FROM variants AS v, LATERAL (
            SELECT w.id, w.available_at, w.seq FROM "public"."outbox" AS w
            WHERE "public"."outbox_queue_hash"(w.topic, w.subscriber) = "public"."outbox_queue_hash"($1, $2)
                AND (w.topic COLLATE "C", w.subscriber, w.lane, w.blocked_key, w.version, w.sealed, w.share)
                    = ($1, $2, 0, 0, v.version, v.sealed, v.share)
                AND w.state = 'pending' AND w.unsettled = 0 AND w.fencing_token IS NULL
                AND w.available_at BETWEEN v.available_at AND statement_timestamp()
            ORDER BY w.available_at, w.seq, w.id
            LIMIT $3) AS due
        ORDER BY due.available_at, due.seq, due.id
        LIMIT $3))
    AND o.state || '' = 'pending' AND o.unsettled + 0 = 0 AND o.subscriber || '' = $2 AND o.lane + 0 = 0
FOR UPDATE SKIP LOCKED;
