-- The indexes of waiting and of leased rows begin with the hash of the queue; migration 7 says why. A statement that reads them
-- compares the hash, which selects the index, and then the topic and the subscriber themselves.

-- name: now
SELECT statement_timestamp();

-- name: probe
-- Needs one descent of each index per route. `LEAST` and `GREATEST` ignore NULL arguments. The unnamed handler reports its outages
-- under the plain topic. With EXISTS, the planner may read the subscribers of all topics into a hash table. Usually there is no outage
-- and no pause at all, which the statement finds out once for all routes. Lanes only matter for a route that has rows.
WITH clock AS (SELECT LEAST(statement_timestamp(), timestamptz 'epoch' + $8 * interval '1 microsecond') AS now)
SELECT clock.now, pending.at, lease.at,
    CASE WHEN EXISTS (SELECT FROM "public"."outbox_outages") THEN (SELECT outage.until FROM "public"."outbox_outages" AS outage
        WHERE outage.topic = route.topic
            AND outage.subscriber = CASE route.subscriber WHEN '(unnamed)' THEN '' ELSE route.subscriber END) END,
    EXISTS (SELECT FROM "public"."outbox_pauses") AND {{is_paused(route.topic, route.subscriber)}},
    route.subscriber = '' AND (SELECT true FROM "public"."outbox_subscribers" AS s WHERE s.topic = route.topic LIMIT 1),
    coalesce(pending.at, lease.at) IS NOT NULL AND EXISTS (SELECT FROM "public"."outbox_lanes" AS l
        WHERE (l.topic, l.subscriber) = (route.topic, route.subscriber) AND l.held_until > statement_timestamp())
FROM clock, unnest($1::text[], $2::text[], $3::int[], $4::boolean[], $5::smallint[], $6::bigint[], $7::bigint[])
    WITH ORDINALITY AS route (topic, subscriber, version, sealed, share, due, lease, n)
LEFT JOIN LATERAL (
    SELECT available_at AS at FROM "public"."outbox" AS o
    WHERE {{queue_hash_is(route.topic, route.subscriber)}}
        AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            = (route.topic, route.subscriber, 0, 0, route.version, route.sealed, route.share)
        AND {{is_waiting}}
        AND o.available_at >= GREATEST(timestamptz 'epoch', timestamptz 'epoch' + route.due * interval '1 microsecond')
    ORDER BY available_at LIMIT 1
) AS pending ON true
LEFT JOIN LATERAL (
    SELECT leased_until AS at FROM "public"."outbox" AS o
    WHERE {{queue_hash_is(route.topic, route.subscriber)}}
        AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            = (route.topic, route.subscriber, 0, 0, route.version, route.sealed, route.share)
        AND o.unsettled > 0
        AND o.leased_until >= GREATEST(timestamptz 'epoch', timestamptz 'epoch' + route.lease * interval '1 microsecond')
        AND o.leased_until <= CASE WHEN pending.at <= clock.now OR $8 IS NOT NULL THEN clock.now ELSE 'infinity' END
    ORDER BY leased_until LIMIT 1
) AS lease ON true
ORDER BY route.n;

-- name: claim
-- `claim.rs` appends the conditions that a claim needs, and then `claimed`. Postgres initializes every part of a statement for each
-- execution, so a condition that is switched off by a parameter would cost nearly as much as one that runs.
--
-- The array makes the LIMIT exact. With `IN (SELECT ... LIMIT n)`, the planner may run the subquery once per outer row, and each run
-- skips the rows that the previous run locked.
--
-- `unsettled + 0` matches no index, so the outer UPDATE can only visit the rows in the array. With `unsettled = 0`, the planner may
-- scan all pending rows when its statistics say that there are none.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $9, claimed_by = $10,
    leased_until = statement_timestamp() + $11
WHERE o.ctid = ANY(ARRAY(WITH sized AS MATERIALIZED (
        SELECT ctid, {{bytes}} AS bytes FROM "public"."outbox"
        WHERE "public"."outbox_queue_hash"(topic, subscriber) = "public"."outbox_queue_hash"($1, $2)
            AND (topic COLLATE "C", subscriber, lane, blocked_key, version, sealed, share) = ($1, $2, 0, 0, $3, $4, $5)
            AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL
            AND available_at <= LEAST(statement_timestamp(), $7) AND available_at >= $8
        ORDER BY available_at, seq, id
        LIMIT $6
        FOR UPDATE SKIP LOCKED)
        SELECT ctid FROM sized LIMIT {{rows_that_fit($12, $6)}}))
    AND o.state = 'pending' AND o.unsettled + 0 = 0;

-- name: claim_many
-- `claim` for a backlog. It costs more to initialize, but less for each small row, because it materializes nothing. In exchange, it locks
-- all $6 rows even if fewer fit. It decompresses rows only if one of them may exceed its part of the bytes.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $9, claimed_by = $10,
    leased_until = statement_timestamp() + $11
WHERE o.ctid = ANY((
        SELECT coalesce(CASE WHEN has_large THEN (
            SELECT addresses[:n] FROM (
                SELECT row_number() OVER so_far AS n,
                    sum((SELECT {{bytes}}::float8 FROM "public"."outbox" WHERE ctid = listed.address)) OVER so_far AS total
                FROM unnest(addresses) AS listed (address) WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)) AS running
            WHERE total >= $12::bigint LIMIT 1) END, addresses)
        FROM (SELECT array_agg(address) AS addresses, bool_or(may_be_large) AS has_large FROM (
            SELECT ctid AS address, pg_column_compression(payload) IS NOT NULL OR pg_column_compression(headers) IS NOT NULL
                OR pg_column_size(payload) + coalesce(octet_length(headers::text), 0) > $12::bigint / $6 AS may_be_large
            FROM "public"."outbox"
            WHERE {{in_bound_route}}
                AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL
                AND available_at <= LEAST(statement_timestamp(), $7) AND available_at >= $8
            ORDER BY available_at, seq, id
            LIMIT $6
            FOR UPDATE SKIP LOCKED) AS locked) AS due)::tid[])
    AND o.state = 'pending' AND o.unsettled + 0 = 0;

-- name: unless_has_subscribers
-- For every claim of published rows. Like the next conditions, it refers to no row of the message table, so Postgres evaluates it once,
-- before it locks a row.
    AND NOT EXISTS (SELECT FROM "public"."outbox_subscribers" AS s WHERE s.topic = $1);

-- name: unless_withheld
-- The probe's other checks, for a claim that follows no probe.
    AND NOT {{is_paused($1, $2)}}
    AND NOT EXISTS (SELECT FROM "public"."outbox_outages" AS outage WHERE outage.until > statement_timestamp()
        AND outage.topic = $1 AND outage.subscriber = CASE $2 WHEN '(unnamed)' THEN '' ELSE $2 END)
    AND NOT EXISTS (SELECT FROM "public"."outbox_lanes" AS l
        WHERE (l.topic, l.subscriber) = ($1, $2) AND l.held_until > statement_timestamp());

-- name: unless_crowded
-- Concurrent claims have to scan past each other's locked rows. To limit their number, a claim with `gives_way` must get one of its
-- route's four advisory locks. $13 is the second half of the lock keys, and the first halves spell "outd" to "outg".
    AND (SELECT pg_try_advisory_xact_lock(1869968484, $13) OR pg_try_advisory_xact_lock(1869968485, $13)
        OR pg_try_advisory_xact_lock(1869968486, $13) OR pg_try_advisory_xact_lock(1869968487, $13));

-- name: claimed
RETURNING o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, o.message_id, o.expires_from,
    o.expires_after_ms, o.on_expiry, o.dedup_window_ms, CASE WHEN o.attempts > 1 THEN o.errors->>-1 END, statement_timestamp(), o.ctid;

-- name: together
-- `claim`, `unless_has_subscribers` and `unless_withheld` for several routes. The last column is the position of the row's route,
-- counted from 0.
WITH due AS MATERIALIZED (
    SELECT route.*, ARRAY(WITH sized AS MATERIALIZED (
        SELECT o.ctid, {{bytes}} AS bytes FROM "public"."outbox" AS o
        WHERE {{queue_hash_is(route.topic, route.subscriber)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
                = (route.topic, route.subscriber, 0, 0, route.version, route.sealed, route.share)
            AND {{is_waiting}} AND o.available_at BETWEEN route.watermark AND statement_timestamp()
        ORDER BY o.available_at, o.seq, o.id
        LIMIT route.most
        FOR UPDATE SKIP LOCKED)
        SELECT ctid FROM sized LIMIT {{rows_that_fit(route.most_bytes, route.most)}}) AS addresses
    FROM unnest($1::text[], $2::text[], $3::int[], $4::boolean[], $5::smallint[], $6::bigint[], $7::timestamptz[], $11::bigint[])
        WITH ORDINALITY AS route (topic, subscriber, version, sealed, share, most, watermark, most_bytes, n)
    WHERE ({{is_paused(route.topic, route.subscriber)}}
        OR (SELECT outage.until > statement_timestamp() FROM "public"."outbox_outages" AS outage
            WHERE outage.topic = route.topic
                AND outage.subscriber = CASE route.subscriber WHEN '(unnamed)' THEN '' ELSE route.subscriber END)
        OR route.subscriber = '' AND (SELECT true FROM "public"."outbox_subscribers" AS s WHERE s.topic = route.topic LIMIT 1)
        OR (SELECT true FROM "public"."outbox_lanes" AS l
            WHERE (l.topic, l.subscriber) = (route.topic, route.subscriber) AND l.held_until > statement_timestamp() LIMIT 1)
    ) IS NOT TRUE
)
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $8, claimed_by = $9,
    leased_until = statement_timestamp() + $10
WHERE o.ctid = ANY(ARRAY(SELECT unnest(addresses) FROM due)) AND o.state = 'pending' AND o.unsettled + 0 = 0
RETURNING {{claimed_columns}}, o.ctid,
    (SELECT due.n::int - 1 FROM due WHERE (o.topic, o.subscriber, o.version, o.sealed, o.share)
        = (due.topic, due.subscriber, due.version, due.sealed, due.share));

-- name: expired
SELECT id, attempts, unsettled, {{bytes}} FROM "public"."outbox"
WHERE {{in_bound_route}} AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= LEAST(statement_timestamp(), $7) AND leased_until >= $8
ORDER BY leased_until, id
LIMIT $6
FOR UPDATE SKIP LOCKED;

-- name: reclaim
-- Comparing with an array prevents a hash join or merge join, either of which may start by reading the whole table.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = taken.unsettled,
    fencing_token = $3, claimed_by = $4, leased_until = statement_timestamp() + $5 * interval '1 microsecond'
FROM unnest($1::uuid[], $2::int[]) AS taken (id, unsettled)
WHERE o.id = ANY(ARRAY[taken.id]) AND o.unsettled + 0 > 0 AND o.state IN ('pending', 'processing')
    AND o.leased_until <= statement_timestamp()
RETURNING {{claimed_columns}};

-- name: dead_letter
UPDATE "public"."outbox" AS o
SET state = 'dead', unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = statement_timestamp(),
    errors = {{append_error(o.attempts, $2::text)}}
WHERE o.id = ANY($1::uuid[]) AND o.unsettled + 0 > 0 AND o.state IN ('pending', 'processing')
    AND o.leased_until <= statement_timestamp()
RETURNING o.id;
