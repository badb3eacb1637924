-- A claimed row has its claim's fencing token, and is `processing`. The exception is an unwritten row of a lane (see `in_order.sql`):
-- it stays `pending`, with the token from its publish, and a settle that keeps the row counts its attempt.

-- name: renew
-- A locked row is skipped and reported as locked, because its lease may still belong to this relay. An unwritten row is
-- only reported, and left to `renew_lanes`.
--
-- Both subqueries look up the ids in the primary key, which returns them in order. `IS TRUE` keeps the planner from turning the pair
-- comparison into a join, which may read the whole table to get its rows in order.
WITH held AS MATERIALIZED (
    SELECT o.id, o.fencing_token, o.state = 'pending' AS is_unwritten FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
        AND ((o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[]))) IS TRUE
), free AS MATERIALIZED (
    SELECT o.id FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state = 'processing'
        AND ((o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[]))) IS TRUE
    ORDER BY o.id
    FOR UPDATE SKIP LOCKED
), moved AS (
    UPDATE "public"."outbox" AS o
    SET leased_until = statement_timestamp() + $3 * interval '1 microsecond'
    WHERE o.id = ANY(ARRAY(SELECT id FROM free)) AND o.fencing_token = ANY($2::uuid[]) AND o.state = 'processing'
    RETURNING o.id
)
SELECT held.id, held.fencing_token, held.id IN (SELECT id FROM moved), held.is_unwritten FROM held;

-- name: renew_lanes
-- Renews unwritten rows, whose lease is stored in their lane's row. A lane is left out if someone has recovered it concurrently, which
-- changes its token. `state || ''` matches no partial index, which forces a lookup by id.
WITH held AS MATERIALIZED (
    SELECT o.id, o.fencing_token, o.topic, o.subscriber, o.lane FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'pending'
        AND ((o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[]))) IS TRUE
), lanes AS MATERIALIZED (
    SELECT locked.* FROM (SELECT DISTINCT topic COLLATE "C" AS topic, subscriber, lane FROM held ORDER BY 1, 2, 3) AS asked, LATERAL (
        SELECT l.topic, l.subscriber, l.lane FROM "public"."outbox_lanes" AS l
        WHERE (l.topic, l.subscriber, l.lane) = (asked.topic, asked.subscriber, asked.lane)
            AND l.fencing_token = (SELECT seen.fencing_token FROM "public"."outbox_lanes" AS seen
                WHERE (seen.topic, seen.subscriber, seen.lane) = (l.topic, l.subscriber, l.lane))
        FOR NO KEY UPDATE) AS locked
), moved AS (
    UPDATE "public"."outbox_lanes" AS l SET leased_until = statement_timestamp() + $3 * interval '1 microsecond'
    FROM lanes WHERE l.topic = ANY(ARRAY[lanes.topic]) AND (l.subscriber, l.lane) = (lanes.subscriber, lanes.lane)
)
SELECT id, fencing_token FROM held WHERE ((topic, subscriber, lane) IN (SELECT * FROM lanes)) IS TRUE;

-- name: delete
-- $1 and $2 are the ids and tokens of the leases. Most rows are still at the `ctid` that their claim returned, given in $3. The
-- others are looked up by id: they moved because their lease was renewed or the table was rewritten. `IS TRUE` keeps the planner
-- from turning the pair comparison into a join, which may compare every row with every pair.
--
-- Returns the ids that were not deleted. There are rarely any.
WITH there AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.ctid = ANY($3::tid[]) AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
        AND ((o.id, o.fencing_token) IN (SELECT unnest($1::uuid[]), unnest($2::uuid[]))) IS TRUE
    RETURNING o.id
), elsewhere AS MATERIALIZED (
    SELECT unnest(CASE WHEN (SELECT count(*) FROM there) < cardinality($1::uuid[])
        THEN ARRAY(SELECT unnest($1::uuid[]) EXCEPT SELECT id FROM there) END) AS id
), moved AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.id = ANY(ARRAY(SELECT id FROM elsewhere)) AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
        AND ((o.id, o.fencing_token) IN (SELECT unnest($1::uuid[]), unnest($2::uuid[]))) IS TRUE
    RETURNING o.id
)
SELECT id FROM elsewhere WHERE id NOT IN (SELECT id FROM moved);

-- name: delete_one
-- Like `delete`, for a single lease. That is the usual settle of a quiet service, where the server spends more time on starting a statement
-- than on its row. Returns the id if it has deleted the row. `state || ''` matches no partial index, which forces a lookup by id.
DELETE FROM "public"."outbox" AS o
WHERE o.id = $1 AND o.fencing_token = $2 AND (o.state || '' = 'processing' OR o.state || '' = 'pending' AND o.lane > 0)
RETURNING o.id;

-- name: keep
-- If all rows have the same token, as the rows of one claim do, $3 is that token and the pair comparison is skipped.
-- A dedup key without a period is freed; see `Envelope::options`.
UPDATE "public"."outbox" AS o
SET state = 'delivered', attempts = LEAST(o.attempts + (o.state = 'pending')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, blocked_key = 0, settled_at = statement_timestamp(),
    dedup_key = CASE WHEN o.late_replacements IS NULL THEN o.dedup_key END
WHERE o.id = ANY($1::uuid[])
    AND (o.fencing_token = $3 OR (o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[])))
    AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
RETURNING o.id;

-- name: remember
-- Like `keep`, but removes the contents. The row stays in the unique indexes. It ages from the end of its window, so that purges pass
-- over no such rows. Plain SQL can write any window, so it is limited to 100 years.
UPDATE "public"."outbox" AS o
SET state = 'delivered', attempts = LEAST(o.attempts + (o.state = 'pending')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, blocked_key = 0,
    payload = 'null', headers = NULL, errors = '[]', sealed = false,
    remembered_until = statement_timestamp() + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond',
    settled_at = statement_timestamp() + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
WHERE o.id = ANY($1::uuid[])
    AND (o.fencing_token = $3 OR (o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[])))
    AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
RETURNING o.id;

-- name: change
-- Binds the leases, and an array for each field of `RowChange`. Each row gets its own values, so this needs a join. Comparing with a
-- one-element array prevents a hash join or merge join, either of which may start by reading the whole table.
--
-- An unwritten row loses its token too. Otherwise a release that is sent again could end the claim of the lane's next holder.
UPDATE "public"."outbox" AS o
SET state = CASE WHEN c.is_dead THEN 'dead' ELSE 'pending' END, unsettled = c.unsettled, fencing_token = NULL,
    attempts = CASE WHEN c.is_postponed THEN coalesce(c.attempts, GREATEST(o.attempts - 1, 0))
        ELSE coalesce(c.attempts, LEAST(o.attempts + (o.state = 'pending' AND c.blocked_key IS NOT NULL)::int, 2000000000)) END,
    leased_until = CASE WHEN c.unsettled > 0 THEN statement_timestamp() END,
    settled_at = CASE WHEN c.is_dead OR c.is_postponed THEN statement_timestamp() ELSE o.settled_at END,
    available_at = coalesce(statement_timestamp() + c.due_in * interval '1 microsecond', o.available_at),
    blocked_key = coalesce(c.blocked_key, o.blocked_key),
    retry_at = CASE WHEN c.is_dead OR c.blocked_key IS NULL THEN o.retry_at
        ELSE statement_timestamp() + c.retry_in * interval '1 microsecond' END,
    errors = CASE WHEN c.text IS NULL THEN o.errors
        ELSE (CASE WHEN c.is_postponed AND {{ends_with_postponement(o.errors)}} THEN o.errors - (-1)
                WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
            || jsonb_build_array(jsonb_build_object(
                'attempt', coalesce(c.attempts, LEAST(o.attempts + (o.state = 'pending' AND c.blocked_key IS NOT NULL)::int, 2000000000)),
                'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', c.text)
                || jsonb_strip_nulls(jsonb_build_object('without_detail', c.without_detail, 'hung', nullif(c.has_hung, false)))
                || CASE WHEN c.is_postponed THEN jsonb_build_object('postponed', true) ELSE jsonb_build_object() END) END
FROM unnest($1::uuid[], $2::uuid[], $3::boolean[], $4::boolean[], $5::int[], $6::int[], $7::text[], $8::bigint[], $9::bigint[],
    $10::bigint[], $11::text[], $12::boolean[])
    AS c (id, fencing_token, is_dead, is_postponed, attempts, unsettled, text, due_in, blocked_key, retry_in, without_detail, has_hung)
WHERE o.id = ANY(ARRAY[c.id]) AND o.fencing_token = c.fencing_token
    AND (o.state = 'processing' OR o.state = 'pending' AND o.lane > 0)
RETURNING o.id;
