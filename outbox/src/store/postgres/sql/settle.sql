-- name: renew
-- A locked row is skipped and reported as locked, because its lease may still belong to this relay.
--
-- Both subqueries look up the ids in the primary key, which returns them in order. `IS TRUE` keeps the planner from turning the pair
-- comparison into a join, which may read the whole table to get its rows in order.
WITH held AS MATERIALIZED (
    SELECT o.id, o.fencing_token FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state = 'processing'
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
SELECT held.id, held.fencing_token, held.id IN (SELECT id FROM moved) FROM held;

-- name: renew_lanes
-- Renews rows that were claimed without an update, whose lease is stored in their lane's row. A lane is left out if someone has
-- restored it concurrently, which changes its token.
WITH held AS MATERIALIZED (
    SELECT o.id, o.topic FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.fencing_token = '00000000-0000-0000-0000-000000000000' AND o.state = 'processing'
), lanes AS MATERIALIZED (
    SELECT duty.name FROM "public"."outbox_duties" AS duty, "public"."outbox_duties" AS seen
    WHERE duty.name = ANY(ARRAY(SELECT DISTINCT topic FROM held)) AND seen.name = duty.name AND seen.fencing_token = duty.fencing_token
    ORDER BY duty.name
    FOR NO KEY UPDATE OF duty
), moved AS (
    UPDATE "public"."outbox_duties" SET leased_until = statement_timestamp() + $2 * interval '1 microsecond'
    WHERE name = ANY(ARRAY(SELECT name FROM lanes))
)
SELECT held.id FROM held WHERE held.topic IN (SELECT name FROM lanes);

-- name: delete
-- $1 and $2 are the ids and tokens of the leases. Most rows are still at the `ctid` that their claim returned, given in $3. The
-- others are looked up by id: they moved because their lease was renewed or the table was rewritten. `IS TRUE` keeps the planner
-- from turning the pair comparison into a join, which may compare every row with every pair.
--
-- Returns the ids that were not deleted. There are rarely any.
WITH there AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.ctid = ANY($3::tid[]) AND o.state = 'processing'
        AND ((o.id, o.fencing_token) IN (SELECT unnest($1::uuid[]), unnest($2::uuid[]))) IS TRUE
    RETURNING o.id
), elsewhere AS MATERIALIZED (
    SELECT unnest(CASE WHEN (SELECT count(*) FROM there) < cardinality($1::uuid[])
        THEN ARRAY(SELECT unnest($1::uuid[]) EXCEPT SELECT id FROM there) END) AS id
), moved AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.id = ANY(ARRAY(SELECT id FROM elsewhere)) AND o.state = 'processing'
        AND ((o.id, o.fencing_token) IN (SELECT unnest($1::uuid[]), unnest($2::uuid[]))) IS TRUE
    RETURNING o.id
)
SELECT id FROM elsewhere WHERE id NOT IN (SELECT id FROM moved);

-- name: keep
-- If all rows have the same token, as the rows of one claim do, $3 is that token and the pair comparison is skipped.
UPDATE "public"."outbox" AS o
SET state = 'delivered', attempts = LEAST(o.attempts + (o.fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = statement_timestamp()
WHERE o.id = ANY($1::uuid[])
    AND (o.fencing_token = $3 OR (o.id, o.fencing_token) IN (SELECT * FROM unnest($1::uuid[], $2::uuid[])))
    AND o.state = 'processing'
RETURNING o.id;

-- name: retry
-- Each row gets its own values, so this needs a join. Comparing with a one-element array prevents a hash join or merge join, either
-- of which may start by reading the whole table.
UPDATE "public"."outbox" AS o
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL,
    available_at = statement_timestamp() + settled.delay * interval '1 microsecond',
    errors = (CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
        || jsonb_build_array(jsonb_build_object('attempt', o.attempts,
            'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', settled.text))
FROM unnest($1::uuid[], $2::uuid[], $3::text[], $4::bigint[]) AS settled (id, fencing_token, text, delay)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: dead
UPDATE "public"."outbox" AS o
SET state = 'dead', unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = statement_timestamp(),
    errors = (CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
        || jsonb_build_array(jsonb_build_object('attempt', o.attempts,
            'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', settled.text))
FROM unnest($1::uuid[], $2::uuid[], $3::text[]) AS settled (id, fencing_token, text)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: postpone
-- Undoes the attempt that the claim counted. `settled_at` is then the only sign, for `replace`, that the message has been tried.
UPDATE "public"."outbox" AS o
SET state = 'pending', attempts = GREATEST(o.attempts - 1, 0), unsettled = 0, fencing_token = NULL, leased_until = NULL,
    settled_at = statement_timestamp(),
    available_at = statement_timestamp() + settled.delay * interval '1 microsecond'
FROM unnest($1::uuid[], $2::uuid[], $3::bigint[]) AS settled (id, fencing_token, delay)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: release
-- A row that was already unsettled before this claim gets an expired lease, so that it is reclaimed.
UPDATE "public"."outbox" AS o
SET state = 'pending', attempts = settled.attempts, unsettled = settled.unsettled, fencing_token = NULL,
    leased_until = CASE WHEN settled.unsettled > 0 THEN statement_timestamp() END
FROM unnest($1::uuid[], $2::uuid[], $3::int[], $4::int[]) AS settled (id, fencing_token, attempts, unsettled)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: put_back
-- Releases rows that were claimed without an update, by removing them from their lanes' `in_hand` lists.
WITH back AS MATERIALIZED (
    SELECT o.id AS message, o.topic FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.fencing_token = '00000000-0000-0000-0000-000000000000' AND o.state = 'processing'
), lanes AS MATERIALIZED (
    SELECT duty.name FROM "public"."outbox_duties" AS duty
    WHERE duty.name = ANY(ARRAY(SELECT DISTINCT topic FROM back))
    ORDER BY duty.name
    FOR NO KEY UPDATE
), forgotten AS (
    UPDATE "public"."outbox_duties"
    SET in_hand = ARRAY(SELECT hand.id FROM unnest(in_hand) AS hand (id) WHERE hand.id NOT IN (SELECT message FROM back))
    WHERE name = ANY(ARRAY(SELECT name FROM lanes))
)
SELECT message FROM back;

-- name: held_up
-- Moves a failed message to its key's queue, keeping its position. `leased_until` of the queue's first row is the time of the retry.
UPDATE "public"."outbox" AS o
SET state = 'pending', topic = settled.line,
    attempts = LEAST(o.attempts + (o.fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
    unsettled = 0, fencing_token = NULL,
    leased_until = statement_timestamp() + settled.delay * interval '1 microsecond',
    errors = (CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
        || jsonb_build_array(jsonb_build_object(
            'attempt', LEAST(o.attempts + (o.fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
            'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', settled.text))
FROM unnest($1::uuid[], $2::uuid[], $3::text[], $4::bigint[], $5::text[]) AS settled (id, fencing_token, text, delay, line)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: dead_in_line
UPDATE "public"."outbox" AS o
SET state = 'dead', topic = settled.line,
    attempts = LEAST(o.attempts + (o.fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL,
    settled_at = statement_timestamp(),
    errors = (CASE WHEN jsonb_array_length(o.errors) >= 10 THEN o.errors - 0 ELSE o.errors END)
        || jsonb_build_array(jsonb_build_object(
            'attempt', LEAST(o.attempts + (o.fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
            'at', (extract(epoch FROM statement_timestamp()) * 1000)::bigint, 'text', settled.text))
FROM unnest($1::uuid[], $2::uuid[], $3::text[], $4::text[]) AS settled (id, fencing_token, text, line)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;

-- name: behind
-- Undoes the claim, and moves the message to its key's queue.
UPDATE "public"."outbox" AS o
SET state = 'pending', topic = settled.line, attempts = settled.attempts, unsettled = 0, fencing_token = NULL,
    leased_until = NULL
FROM unnest($1::uuid[], $2::uuid[], $3::int[], $4::text[]) AS settled (id, fencing_token, attempts, line)
WHERE o.id = ANY(ARRAY[settled.id]) AND o.fencing_token = settled.fencing_token AND o.state = 'processing'
RETURNING o.id;
