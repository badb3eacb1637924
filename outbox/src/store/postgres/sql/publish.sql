-- name: one
-- A delay counts from this statement, not from the start of the transaction. A due time in the past becomes the current time. $16 says
-- whether the publisher chose the id, which is then also a duplicate if a subscriber still has a copy of it. `unless_held` is the
-- fragment `is_not_held` for a dedup key with a period, and otherwise true.
--
-- A row in a lane gets a fencing token, so that a claim does not have to update it; see `in_order.sql`. The lanes' watermarks rely
-- on the transaction having its id before the row's due time is read from the clock.
--
-- `seq` is 0, which skips the trigger that checks rows from plain SQL. These rows need no other value: a single row has a due time of
-- its own, and generated ids ascend. Only `many` can have both equal times and unordered ids, so it keeps the default.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key,
    expires_after_ms, on_expiry, late_replacements, available_at, expires_from, fencing_token, seq, dedup_window_ms, state, settled_at)
SELECT $1, $2, $3, $4, $5, $6, $7, $8::json, $9::json, $10, $11, $12, $13, due_at,
    CASE WHEN $11 IS NOT NULL THEN due_at END, CASE WHEN $6 > 0 THEN gen_random_uuid() END, 0, $17, <<state>>
FROM (SELECT {{due_time($6, $14, $15)}}) AS message (due_at)
WHERE NOT ($16 AND "public"."outbox_has_copies"($1)) AND <<unless_held>>
ON CONFLICT DO NOTHING RETURNING id;

-- name: many
-- Like `one`, for arrays. All rows in lanes share one token, and the trigger stamps them.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key,
    expires_after_ms, on_expiry, late_replacements, available_at, expires_from, fencing_token, dedup_window_ms, state, settled_at)
SELECT id, topic, version, sealed, share, lane, key, payload, headers, dedup_key, after_ms, on_expiry, replacements, due_at,
    CASE WHEN after_ms IS NOT NULL THEN due_at END, CASE WHEN lane > 0 THEN (SELECT gen_random_uuid()) END, window_ms,
    <<state>>
FROM (
    SELECT *, CASE WHEN lane = 0 OR pg_current_xact_id() IS NOT NULL
        THEN COALESCE(clock_timestamp() + delay * interval '1 microsecond',
            GREATEST(clock_timestamp(), timestamptz 'epoch' + at * interval '1 microsecond')) END AS due_at
    FROM unnest($1::uuid[], $2::text[], $3::int[], $4::boolean[], $5::smallint[], $6::smallint[], $7::text[], $8::json[], $9::json[],
        $10::text[], $11::bigint[], $12::text[], $13::int[], $14::bigint[], $15::bigint[], $16::boolean[], $17::bigint[])
        WITH ORDINALITY AS row (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key, after_ms, on_expiry,
            replacements, delay, at, has_own_id, window_ms, n)
    ORDER BY n
) AS message
WHERE NOT (has_own_id AND "public"."outbox_has_copies"(id)) AND <<unless_held>>
ON CONFLICT DO NOTHING RETURNING id;

-- name: one_fresh
-- Like `one`, for a row that cannot be a duplicate.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key,
    expires_after_ms, on_expiry, late_replacements, available_at, expires_from, fencing_token, seq, state, settled_at)
SELECT $1, $2, $3, $4, $5, $6, $7, $8::json, $9::json, $10, $11, $12, $13, due_at,
    CASE WHEN $11 IS NOT NULL THEN due_at END, CASE WHEN $6 > 0 THEN gen_random_uuid() END, 0, <<state>>
FROM (SELECT {{due_time($6, $14, $15)}}) AS message (due_at)
RETURNING 1;

-- name: many_fresh
-- Like `many`, for rows that cannot be duplicates.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key,
    expires_after_ms, on_expiry, late_replacements, available_at, expires_from, fencing_token, seq, state, settled_at)
SELECT id, topic, version, sealed, share, lane, key, payload, headers, dedup_key, after_ms, on_expiry, replacements, due_at,
    CASE WHEN after_ms IS NOT NULL THEN due_at END, CASE WHEN lane > 0 THEN (SELECT gen_random_uuid()) END, 0, <<state>>
FROM (
    SELECT *, {{due_time(lane, delay, at)}} AS due_at
    FROM unnest($1::uuid[], $2::text[], $3::int[], $4::boolean[], $5::smallint[], $6::smallint[], $7::text[], $8::json[], $9::json[],
        $10::text[], $11::bigint[], $12::text[], $13::int[], $14::bigint[], $15::bigint[])
        WITH ORDINALITY AS row (id, topic, version, sealed, share, lane, key, payload, headers, dedup_key, after_ms, on_expiry,
            replacements, delay, at, n)
    ORDER BY n
) AS message;

-- name: one_now
-- The most common publish: one fresh row (new id, no dedup key) that is due immediately, is in no lane and does not expire.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, key, payload, headers, available_at, seq, state, settled_at)
VALUES ($1, $2, <<version>>, $4, $5, $6, $7::json, $8::json, clock_timestamp(), 0, <<state>>);

-- name: one_in_lane
-- Like `one_now`, for a row in the lane $9.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, key, payload, headers, lane, fencing_token, available_at,
    seq, state, settled_at)
VALUES ($1, $2, <<version>>, $4, $5, $6, $7::json, $8::json, $9, gen_random_uuid(),
    CASE WHEN pg_current_xact_id() IS NOT NULL THEN "public"."outbox_stamp"(1) END, 0, <<state>>);

-- name: many_alike
-- Inserts fresh rows that are due immediately, and differ only in id, key, payload and lane, which takes four arrays instead of
-- fifteen. $9 is empty if the topic is not ordered. `available_at` is set explicitly, because its default would be evaluated after a
-- captured row's `settled_at`. `unnest` is in the select list, because in a FROM clause it would copy each array first. Rows in
-- lanes need different times, because the ids of their subscribers' copies do not ascend.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, key, payload, headers, lane,
    expires_after_ms, on_expiry, available_at, expires_from, fencing_token, seq, state, settled_at)
SELECT id, $2, <<version>>, $4, $5, key, payload, $8::json, coalesce(lane, 0::smallint), $10, $11, due_at,
    CASE WHEN $10 IS NOT NULL THEN due_at END, CASE WHEN lane > 0 THEN (SELECT gen_random_uuid()) END, 0, <<state>>
FROM (
    SELECT id, key, payload, lane, CASE WHEN lane IS NULL THEN clock_timestamp()
        ELSE (SELECT CASE WHEN pg_current_xact_id() IS NOT NULL THEN "public"."outbox_stamp"(cardinality($9::smallint[])) END)
            + (n - 1) * interval '1 microsecond' END
    FROM (SELECT unnest($1::uuid[]), unnest($6::text[]), unnest($7::json[]), unnest($9::smallint[]),
        generate_series(1, cardinality($9::smallint[]))) AS row (id, key, payload, lane, n)
) AS row (id, key, payload, lane, due_at);

-- name: existing
-- The LIMIT makes the planner look up each key separately. $5 says for each key whether it has a period, so that copies count too.
SELECT id, topic, CASE WHEN subscriber = '' THEN dedup_key END, state FROM "public"."outbox" WHERE id = ANY($1::uuid[])
UNION ALL
SELECT message_id, topic, NULL, state FROM "public"."outbox" WHERE message_id = ANY($4::uuid[])
UNION ALL
SELECT o.id, o.topic, o.dedup_key, o.state
FROM unnest($2::text[], $3::text[], $5::boolean[]) AS taken (topic, dedup_key, has_period), LATERAL (
    SELECT CASE WHEN subscriber = '' THEN id ELSE coalesce(message_id, id) END AS id, topic, dedup_key, state FROM "public"."outbox"
    WHERE topic = taken.topic COLLATE "C" AND dedup_key = taken.dedup_key COLLATE "C"
        AND (subscriber = '' OR taken.has_period AND state <> 'dead')
    ORDER BY subscriber <> '', state <> 'delivered'
    LIMIT 1
) AS o;

-- name: verify_transaction
-- Fails outside a transaction, and takes the same lock that the INSERT takes anyway.
LOCK TABLE "public"."outbox" IN ROW EXCLUSIVE MODE;
