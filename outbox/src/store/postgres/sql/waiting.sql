-- name: page
-- Continues `walk`. Merges the next $6 waiting rows of each route and lane. $2 is a subscriber, or empty for the whole topic, and
-- $3 to $5 are the cursor. Its seconds are converted separately, because a float cannot hold the microseconds of a distant time.
SELECT next.* FROM waiting AS r, LATERAL (
    SELECT o.available_at, o.seq, o.id FROM "public"."outbox" AS o
    WHERE {{in_listed_route}} AND {{is_waiting}} AND (o.available_at, o.seq, o.id)
            > (timestamptz 'epoch' + $3 / 1000000 * interval '1 second' + $3 % 1000000 * interval '1 microsecond', $4, $5)
    ORDER BY o.available_at, o.seq, o.id
    LIMIT $6) AS next
WHERE r.topic = $1 AND $2 IN ('', r.subscriber)
UNION ALL
SELECT next.* FROM lanes AS r, LATERAL (
    SELECT o.available_at, o.seq, o.id FROM "public"."outbox" AS o
    WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = ROW(r.*) AND o.state = 'pending' AND o.fencing_token IS NOT NULL
        AND o.id <> ALL(ARRAY(
            SELECT unnest(l.in_flight) FROM "public"."outbox_lanes" AS l WHERE (l.topic COLLATE "C", l.subscriber, l.lane) = ROW(r.*)))
        AND (o.available_at, o.seq, o.id)
            > (timestamptz 'epoch' + $3 / 1000000 * interval '1 second' + $3 % 1000000 * interval '1 microsecond', $4, $5)
    ORDER BY o.available_at, o.seq, o.id
    LIMIT $6) AS next
WHERE r.topic = $1 AND $2 IN ('', r.subscriber)
ORDER BY 1, 2, 3
LIMIT $6;

-- name: lock
SELECT o.topic, o.subscriber, o.lane, o.key FROM "public"."outbox" AS o WHERE o.id = $1 AND o.state || '' = 'pending' FOR UPDATE;

-- name: cancel
-- A pending row that has a token is in flight in its lane. `state || ''` matches no index, which forces a lookup by id.
DELETE FROM "public"."outbox" AS o WHERE o.id = $1 AND o.state || '' = 'pending' AND o.fencing_token IS NULL
RETURNING o.id;

-- name: run_now
-- Changes the same columns as a publisher's `reschedule`. A row that is already due keeps its position, and so does a row of an
-- ordered topic that has no lane yet.
UPDATE "public"."outbox" AS o
SET available_at = statement_timestamp(), leased_until = CASE WHEN o.unsettled > 0 THEN statement_timestamp() END,
    expires_from = CASE WHEN o.expires_after_ms IS NOT NULL OR strpos(o.headers::text, 'outbox-expires') > 0
        THEN statement_timestamp() END
WHERE o.id = $1 AND o.state || '' = 'pending' AND o.lane = 0 AND o.available_at > statement_timestamp()
    AND NOT EXISTS (SELECT FROM "public"."outbox_topics" AS t WHERE t.topic = o.topic COLLATE "C" AND t.ordered)
RETURNING o.id;

-- name: retry_now
-- In an ordered topic, the due time is the row's position, so only the backoff of a row that blocks its key can be ended.
UPDATE "public"."outbox" AS o SET retry_at = statement_timestamp()
WHERE o.id = $1 AND o.state || '' = 'pending' AND o.retry_at > statement_timestamp()
RETURNING o.id;
