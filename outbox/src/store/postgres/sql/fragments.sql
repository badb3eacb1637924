-- The parts that several statements share. `store/sql.rs` explains how a statement refers to them.

-- name: dead_letter_filter
-- Whether a dead letter matches a `Filter`, which takes the first eight parameters.
($1::text IS NULL OR o.topic = $1 COLLATE "C" OR (o.topic COLLATE "C", o.subscriber) = ($2, $3))
    AND (NOT $8 OR o.erased_at IS NULL)
    AND ($4::text IS NULL OR o.key = $4)
    AND ($5::text IS NULL OR strpos(o.errors->-1->>'text', $5) > 0)
    AND ($6::bigint IS NULL OR coalesce(o.settled_at, o.created_at) <= timestamptz 'epoch'
        + $6 * interval '1 microsecond')
    AND ($7::bigint IS NULL OR coalesce(o.settled_at, o.created_at) >= timestamptz 'epoch'
        + $7 * interval '1 microsecond');

-- name: select_message_rows
-- Selects the columns of `MessageRow`. An unwritten row that is in flight has the lease of its lane.
SELECT o.id, o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.key, o.dedup_key,
    CASE WHEN l.is_in_flight THEN 'processing' ELSE o.state END, o.attempts + coalesce(l.is_in_flight::int, 0), o.redrives,
    o.errors::text, o.created_at, o.available_at, coalesce(l.leased_until, o.leased_until), o.settled_at, o.retry_at,
    coalesce(l.holder, o.claimed_by), o.message_id, o.erased_at IS NOT NULL, statement_timestamp(), o.source, o.source_id
FROM "public"."outbox" AS o LEFT JOIN LATERAL (
    SELECT true AS is_in_flight, l.leased_until, l.holder FROM "public"."outbox_lanes" AS l
    WHERE (l.topic, l.subscriber, l.lane) = (o.topic COLLATE "C", o.subscriber, o.lane) AND o.id = ANY(l.in_flight)
        AND o.state = 'pending' AND o.fencing_token IS NOT NULL
    LIMIT 1) AS l ON true;

-- name: waits_in_lanes
-- Whether `queue`, a JSON array of topic and subscriber, has a pending or processing row in a lane or a key's queue.
coalesce(
        (SELECT 1 FROM "public"."outbox" AS o
            WHERE o.topic = (queue->>0) COLLATE "C" AND o.subscriber = queue->>1 AND o.lane > 0
                AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            ORDER BY o.lane LIMIT 1),
        (SELECT 1 FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(queue->>0, queue->>1)}}
                AND o.topic = (queue->>0) COLLATE "C" AND o.subscriber = queue->>1 AND o.lane > 0 AND {{is_waiting}}
            ORDER BY o.lane LIMIT 1),
        (SELECT 1 FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(queue->>0, queue->>1)}}
                AND o.topic = (queue->>0) COLLATE "C" AND o.subscriber = queue->>1 AND o.lane > 0
                AND o.unsettled > 0
            ORDER BY o.lane LIMIT 1)) IS NOT NULL;

-- name: in_listed_route
-- The row is in the route `r`. For the indexes that begin with the hash of the queue.
{{queue_hash_is(r.topic, r.subscriber)}}
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ROW(r.*);

-- name: in_bound_route
-- The row is outside the lanes, in the route that $1 to $5 give. For the same indexes.
"public"."outbox_queue_hash"(topic, subscriber) = "public"."outbox_queue_hash"($1, $2)
    AND (topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share) = ($1, $2, 0, 0, $3, $4, $5);

-- name: queue_hash_is
-- Selects those indexes for topic <<1>> and subscriber <<2>>. Hashes can collide, so a statement must also compare the names.
"public"."outbox_queue_hash"(o.topic, o.subscriber) = "public"."outbox_queue_hash"(<<1>>, <<2>>);

-- name: is_waiting
-- The condition of the index `outbox_waiting`.
o.state = 'pending' AND o.unsettled = 0 AND o.fencing_token IS NULL;

-- name: is_cancellable
-- The row is pending, and was not published since the time $2. Unless $3 is true, it must have been due by then, or have been
-- attempted. `settled_at` is the sign of an attempt that was not counted.
o.state || '' = 'pending'
    AND (o.created_at <= timestamptz 'epoch' + $2 * interval '1 microsecond' OR o.created_at > statement_timestamp())
    AND ($3 OR o.available_at <= timestamptz 'epoch' + $2 * interval '1 microsecond'
        OR o.attempts > 0 OR o.settled_at IS NOT NULL);

-- name: is_in_backoff
-- The row has failed and waits for a retry, and no relay has tried it or put it off since the time $2. A redriven row has no attempts,
-- so `settled_at` shows that it was tried again. A row of an ordered topic that has no lane yet must keep its position.
o.state || '' = 'pending' AND o.unsettled + 0 = 0
    AND CASE WHEN o.lane > 0 THEN o.retry_at > statement_timestamp() ELSE o.available_at > statement_timestamp()
        AND NOT EXISTS (SELECT FROM "public"."outbox_topics" AS t WHERE t.topic = o.topic COLLATE "C" AND t.ordered) END
    AND (o.attempts > 0 OR o.settled_at IS NOT NULL AND jsonb_array_length(o.errors) > 0)
    AND NOT {{ends_with_postponement(o.errors)}}
    AND (o.settled_at > timestamptz 'epoch' + $2 * interval '1 microsecond'
        OR jsonb_typeof(o.errors->-1->'at') = 'number' AND o.errors->-1->'at' > to_jsonb(($2::bigint + 500) / 1000)) IS NOT TRUE;

-- name: is_not_held
-- Subscribers' copies do not hold the dedup key <<2>> of topic <<1>> against a message with the window <<3>>. See `Envelope::has_period`.
(<<3>> IS NULL OR (
    SELECT count(*) FILTER (WHERE held.state <> 'dead') >= max(held.copies)
    FROM "public"."outbox" AS held
    WHERE held.topic = <<1>> COLLATE "C" AND held.dedup_key = <<2>> COLLATE "C" AND held.subscriber > '') IS NOT TRUE);

-- name: due_time
-- The due time of a new row in lane <<1>>, which is delayed by <<2>> or due at <<3>>, both in microseconds.
CASE WHEN <<1>> > 0 AND pg_current_xact_id() IS NOT NULL AND <<2>> = 0 THEN "public"."outbox_stamp"(1)
    ELSE COALESCE(clock_timestamp() + <<2>> * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + <<3>> * interval '1 microsecond')) END;

-- name: is_stub_of_replace
-- The delivered row keeps a key from `replace` for its subscribers' copies. Only `forget` deletes it, because it looks for those.
(o.late_replacements >= 1000 AND o.remembered_until IS NOT NULL AND o.dedup_key IS NOT NULL);

-- name: is_paused
-- Whether the queue with topic <<1>> and subscriber <<2>> is paused.
EXISTS (SELECT FROM "public"."outbox_pauses" AS pause WHERE pause.topic IN (<<1>>, '*') AND pause.subscriber IN ('', <<2>>));

-- name: is_withheld
-- Whether the queue $1, $2 is paused or has an outage. It needs parentheses.
EXISTS (SELECT FROM "public"."outbox_pauses" WHERE topic IN ($1, '*') AND subscriber IN ('', $2))
OR EXISTS (SELECT FROM "public"."outbox_outages" WHERE until > statement_timestamp()
    AND topic = $1 AND subscriber = CASE $2 WHEN '(unnamed)' THEN '' ELSE $2 END);

-- name: has_subscribers
-- Whether the queue $1, $2 holds published messages, and their topic has subscribers.
($2 = '' AND EXISTS (SELECT FROM "public"."outbox_subscribers" AS s WHERE s.topic = $1));

-- name: bytes
-- The size that counts towards a claim's limit in bytes. `pg_column_size` would give the compressed size.
(octet_length(payload::text)::bigint + coalesce(octet_length(headers::text), 0));

-- name: rows_that_fit
-- How many rows of the materialized query `sized` a claim of <<1>> bytes and <<2>> rows takes, or NULL for all. Small rows need no running
-- total. Postgres computes `sized` on demand, so it decompresses and locks only one row beyond the last that fits.
CASE WHEN EXISTS (SELECT FROM sized WHERE bytes > <<1>>::bigint / <<2>>) THEN (
    SELECT n FROM (
        SELECT count(*) OVER so_far AS n, sum(bytes::float8) OVER so_far AS total FROM sized
        WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)) AS running
    WHERE total >= <<1>> LIMIT 1) END;

-- name: last_failure
-- The last entry of the errors, unless the row has only <<1>> attempts. A claim's UPDATE has already counted one.
CASE WHEN o.attempts > <<1>> THEN o.errors->>-1 END;

-- name: claimed_columns
-- The columns of `Claimed`, up to the current time.
o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, o.message_id, o.expires_from,
    o.expires_after_ms, o.on_expiry, o.dedup_window_ms, {{last_failure(1)}}, statement_timestamp();

-- name: unwritten_columns
-- The columns of a claimed unwritten row, and its lane.
o.id, o.key, o.payload, o.headers, LEAST(o.attempts + 1, 2000000000) AS attempts, o.created_at, o.available_at,
    o.message_id, o.expires_from, o.expires_after_ms, o.on_expiry, o.dedup_window_ms, {{last_failure(0)}} AS last_failure,
    o.ctid AS address, o.version,
    CASE WHEN o.attempts > 0 THEN {{last_failed_attempt}} ELSE 0 END AS failed, o.sealed, o.seq, o.fencing_token, o.lane;

-- name: snapshot_columns
-- A claim's snapshot, in the shape of `unwritten_columns`. An empty claim gets no transaction id, so its commit writes nothing.
NULL, NULL, NULL, NULL, NULL, NULL, statement_timestamp(), NULL, NULL, pg_snapshot_xmin(pg_current_snapshot())::text::bigint,
    NULL, NULL, NULL, NULL, NULL, NULL, NULL,
    CASE WHEN EXISTS (SELECT FROM recorded) THEN pg_current_xact_id()::text::bigint END, NULL, NULL;

-- name: record_cells
-- Lists the rows <<1>> as in flight in their lanes. See `group_claim.sql` for the parameters. Their subscriber <<2>> is hidden in an aggregate.
-- With a constant, a plan from when the table was small would scan the whole index instead of looking up each lane.
UPDATE "public"."outbox_lanes" AS l
SET in_flight = claimed.ids || $10[($11::int[])[claimed.cell] + 1:$11[claimed.cell + 1]], leased_until = statement_timestamp() + $15
FROM (SELECT n, lane, cell, min(<<2>>) AS subscriber, array_agg(id) AS ids FROM <<1>> GROUP BY n, lane, cell ORDER BY n, lane) AS claimed
WHERE l.topic = ANY(ARRAY[$2[claimed.n]]) AND (l.subscriber, l.lane) = (claimed.subscriber, claimed.lane)
    AND l.holder = $16 AND l.fencing_token = ($3::uuid[])[claimed.n] AND l.held_until > statement_timestamp()
    AND l.held_until = (SELECT before.held_until FROM "public"."outbox_lanes" AS before
        WHERE (before.topic, before.subscriber, before.lane) = (l.topic, l.subscriber, l.lane));

-- name: last_failed_attempt
-- The attempt of the last stored error, or 0 if there is none.
coalesce((o.errors->-1->'attempt')::int, 0);

-- name: ends_with_postponement
-- Whether the last entry of the errors <<1>> records a postponement.
((<<1>>->-1->'postponed') IS NOT NULL);

-- name: append_error
-- The row's errors with a new entry for attempt <<1>>, whose text is <<2>>. Only the last ten are kept.
(CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
    || jsonb_build_array(jsonb_build_object('attempt', <<1>>,
        'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', <<2>>));

-- name: variants
-- Finds the first written row of each variant, with one index descent each, in the lanes and keys' queues that the statement then
-- lists as `scanned`. Lane 0 has the rows that are in no lane yet. Each walk starts from version 0, which no row has.
WITH RECURSIVE walk AS (
    SELECT lane, blocked_key, 0 AS version, false AS sealed, 0::smallint AS share,
        NULL::timestamptz AS available_at, NULL::bigint AS seq, NULL::uuid AS id
    FROM scanned
    UNION ALL
    SELECT walk.lane, walk.blocked_key, later.* FROM walk, LATERAL (
        SELECT o.version, o.sealed, o.share, o.available_at, o.seq, o.id FROM "public"."outbox" AS o
        WHERE {{queue_hash_is($1, $2)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key) = ($1, $2, walk.lane, walk.blocked_key)
            AND (o.version, o.sealed, o.share) > (walk.version, walk.sealed, walk.share) AND {{is_waiting}}
        ORDER BY o.version, o.sealed, o.share, o.available_at, o.seq, o.id
        LIMIT 1) AS later
), variants AS MATERIALIZED (
    SELECT * FROM walk WHERE id IS NOT NULL
);
