-- The claim from lanes that have only unwritten rows, which is the usual case.

-- name: claim
-- At low rates, most of a claim's time goes into initializing its plan. So this statement handles no special case: if a row needs
-- `in_order.sql`, it records nothing. That applies to a written row that is due, to a leased row that is in no lane, to a version
-- outside $10 to $11, and to rows that have more than $17 bytes together. The sum is needed only if a row may exceed its part, $18.
--
-- $3 to $5 list the lanes, their limits and their watermarks. $7 lists the in-flight rows at or after the watermarks. $16 is true if no
-- probe came before the statement, which then makes the probe's checks itself.
--
-- `recorded` is the claim. It lists the new rows in their lane's row, together with those already in flight, which are the slice of
-- $12 from $13 to $14. It has the conditions and the lock order of `held` in `in_order.sql`. Comparing the lane with an array makes
-- the planner look up each lane separately.
--
-- Returns the rows that it found, and a row with a NULL id and the snapshot for each lane that it recorded. **Only the rows of those
-- lanes are claimed.** If it recorded nothing, one row is enough to show that it found some.
{{variants}}, scanned AS (
    SELECT unnest(0::smallint || $3::smallint[]) AS lane, 0::bigint AS blocked_key
), found AS MATERIALIZED (
    SELECT row.* FROM unnest($3::smallint[], $4::bigint[], $5::timestamptz[]) AS place (lane, most, watermark), LATERAL (
        SELECT {{unwritten_columns}}
        FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, place.lane)
            AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            AND o.available_at >= place.watermark AND o.available_at <= LEAST(statement_timestamp(), $6)
            AND o.id NOT IN (SELECT unnest($7::uuid[]))
        ORDER BY o.available_at, o.seq, o.id
        LIMIT place.most) AS row
    WHERE NOT {{has_subscribers}} AND (NOT $16 OR NOT (
        {{is_withheld}}))
), recorded AS (
    UPDATE "public"."outbox_lanes" AS l
    SET in_flight = claimed.ids || ($12::uuid[])[($13::int[])[claimed.place]:($14::int[])[claimed.place]],
        leased_until = statement_timestamp() + $15
    FROM (SELECT lane, array_position($3, lane) AS place, array_agg(id) AS ids FROM found GROUP BY lane ORDER BY lane) AS claimed
    WHERE (l.topic, l.subscriber) = ($1, $2) AND l.lane = ANY(ARRAY[claimed.lane])
        AND l.holder = $8 AND l.fencing_token = $9 AND l.held_until > statement_timestamp()
        AND l.held_until = (SELECT seen.held_until FROM "public"."outbox_lanes" AS seen
            WHERE (seen.topic, seen.subscriber, seen.lane) = ($1, $2, l.lane))
        AND NOT EXISTS (SELECT FROM found WHERE version NOT BETWEEN $10 AND $11
            OR (pg_column_size(payload) > $18 OR pg_column_compression(payload) IS NOT NULL OR headers IS NOT NULL)
                AND (SELECT sum({{bytes}}) > $17::bigint FROM found))
        AND NOT EXISTS (SELECT FROM variants WHERE available_at <= statement_timestamp())
        AND NOT EXISTS (SELECT FROM "public"."outbox" AS o
            WHERE {{queue_hash_is($1, $2)}} AND o.lane = 0 AND o.unsettled > 0)
    RETURNING l.lane
)
(SELECT * FROM found LIMIT CASE WHEN NOT EXISTS (SELECT FROM recorded) THEN 1 END)
UNION ALL
SELECT NULL, NULL, NULL, NULL, NULL, NULL, statement_timestamp(), NULL, NULL,
    pg_snapshot_xmin(pg_current_snapshot())::text::bigint, NULL, NULL, NULL, NULL, NULL, NULL, NULL, pg_current_xact_id()::text::bigint,
    NULL, lane
FROM recorded;
