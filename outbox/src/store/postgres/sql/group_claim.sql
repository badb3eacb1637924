-- The claims from the lanes of several topics of the order group $1. See `in_order.sql` for written and unwritten rows.
--
-- $2 to $6 describe the topics: their names, their lanes' tokens, how many rows to read from each of their lanes, and the versions that
-- the relay reads. $7 and $8 list the lanes and their limits. A *cell* is one lane of one topic, and the cells are numbered lane by
-- lane. A cell's rows in flight are the slice of $10 between two offsets in $11.

-- name: all
-- Takes all waiting rows of the lanes, or none. That needs no merge, and takes about half the time. It applies
-- if the rows fit, the listed topics are the whole group, none is withheld, and the group has only unwritten rows, so no copies.
--
-- $9 has each lane's watermark. The last row has the snapshot, and the recorded cells if the statement applies.
WITH found AS MATERIALIZED (
    SELECT row.*, (place.n::int - 1) * cardinality($2::text[]) + row.n AS cell
    FROM unnest($7::smallint[], $8::bigint[], $9::timestamptz[]) WITH ORDINALITY AS place (lane, most, watermark, n), LATERAL (
        SELECT {{unwritten_columns}}, array_position($2, o.topic) AS n, row_number() OVER (ROWS CURRENT ROW) > place.most AS is_surplus
        FROM "public"."outbox" AS o
        WHERE o.topic COLLATE "C" = ANY($2) AND (o.subscriber, o.lane) = ('', place.lane)
            AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            AND o.available_at >= place.watermark AND o.available_at <= LEAST(statement_timestamp(), $12)
            AND o.id NOT IN (SELECT unnest($10::uuid[]))
        LIMIT place.most + 1) AS row
), applies AS MATERIALIZED (
    SELECT FROM (
        SELECT array_agg("public"."outbox_queue_hash"(topic, '')) || array_agg("public"."outbox_queue_hash"(topic, '(unnamed)')) AS hashes
        FROM "public"."outbox_topics" WHERE order_group = $1
        HAVING array_agg(topic ORDER BY topic) = $2) AS whole
    WHERE (SELECT count(*) > $13::bigint OR sum({{bytes}}) > $14::bigint
            OR bool_or(is_surplus OR version NOT BETWEEN ($5::int[])[n] AND ($6::int[])[n]) FROM found) IS NOT TRUE
        AND coalesce(
            (SELECT true FROM "public"."outbox_pauses" WHERE subscriber = '' AND (topic = '*' OR topic = ANY($2)) LIMIT 1),
            (SELECT true FROM "public"."outbox_outages" WHERE until > statement_timestamp() AND (topic = ANY($2)) IS TRUE LIMIT 1),
            (SELECT true FROM "public"."outbox_subscribers"
                WHERE topic BETWEEN $2[1] AND $2[cardinality($2)] AND (topic = ANY($2)) IS TRUE LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o
                WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = ANY(hashes) AND {{is_waiting}} LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o
                WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = ANY(hashes) AND o.unsettled > 0 LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o WHERE o.topic COLLATE "C" = ANY($2) AND o.state = 'dead'
                ORDER BY o.topic COLLATE "C" LIMIT 1)) IS NULL
), recorded AS (
    {{record_cells(found, ''::text)}} AND EXISTS (SELECT FROM applies)
    RETURNING claimed.cell
)
SELECT *, NULL::int[] FROM found WHERE EXISTS (SELECT FROM recorded)
UNION ALL
SELECT {{snapshot_columns}}, NULL, NULL, NULL, (SELECT ARRAY(SELECT cell FROM recorded) FROM applies);

-- name: merge
-- Takes the earliest rows of each lane. $9 has each cell's watermark, which is $18 for a cell that must not be read. $20 is the
-- subscriber of the reader's copies, and $19 has that or an empty text for each topic.
--
-- `member` leaves out the topics that are withheld, or have rows without a lane. It also leaves out those whose written rows in one cell
-- differ in their variant, because the index then does not have them in due order. `seen` merges the first rows of the others. If it has
-- as many rows of a cell as were read, the cell may have more, so `horizon` ends the lane there. A row of an unknown version, or one in a
-- backoff, cancels the claim.
--
-- `recorded` claims the unwritten rows, and `written` the others, with the token $17. The column `kind` tells the results apart:
--
-- * `row`: a message, which is claimed only if its cell is listed in `lane`;
-- * `lane`: the first due time of an unwritten row in the reader's other queues, the recorded topics of the lane, whether it may have
--   more rows, and whether the relay holds it in all merged topics and has missed no written row;
-- * `group`: the snapshot, the number of the reader's topics in the group, the merged ones, those with an unknown version, and whether
--   the reader's other queues in the group have nothing but unwritten rows.
WITH listed AS MATERIALIZED (
    SELECT ARRAY(SELECT "public"."outbox_queue_hash"(topic, subscriber) FROM unnest($2::text[], $19::text[]) AS m (topic, subscriber))
            AS hashes,
        ARRAY(SELECT topic FROM "public"."outbox_topics" WHERE order_group = $1) AS recorded
), member AS MATERIALIZED (
    SELECT m.topic COLLATE "C" AS topic, m.subscriber COLLATE "C" AS subscriber, m.n::int, first.lane IS NOT NULL AS has_written
    FROM unnest($2::text[], $19::text[]) WITH ORDINALITY AS m (topic, subscriber, n) LEFT JOIN LATERAL (
        SELECT o.lane FROM "public"."outbox" AS o WHERE {{queue_hash_is(m.topic, m.subscriber)}} AND {{is_waiting}}
        ORDER BY o.lane LIMIT 1) AS first ON true
    WHERE NOT ARRAY[m.topic COLLATE "C", '*'] && ARRAY(
            SELECT topic FROM "public"."outbox_pauses" WHERE subscriber IN ('', $20::text)
            UNION ALL
            SELECT topic FROM "public"."outbox_outages" WHERE subscriber = replace($20, '(unnamed)', '') AND until > statement_timestamp()
            UNION ALL
            SELECT topic FROM "public"."outbox_subscribers"
            WHERE topic BETWEEN $2[1] AND $2[cardinality($2)] AND $19[array_position($2, topic)] = ''
            UNION ALL
            SELECT o.topic COLLATE "C" FROM "public"."outbox" AS o
            WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = ANY((SELECT hashes FROM listed)::bigint[])
                AND o.lane = 0 AND o.unsettled > 0)
        AND (first.lane IS NULL OR first.lane > 0 AND NOT EXISTS (SELECT FROM unnest($7::smallint[]) AS asked (lane) WHERE (
            SELECT o.version * 64::bigint + o.sealed::int * 32 + o.share FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(m.topic, m.subscriber)}} AND (o.lane, o.blocked_key) = (asked.lane, 0) AND {{is_waiting}}
            ORDER BY o.version, o.sealed, o.share LIMIT 1
        ) <> (
            SELECT o.version * 64::bigint + o.sealed::int * 32 + o.share FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(m.topic, m.subscriber)}} AND (o.lane, o.blocked_key) = (asked.lane, 0) AND {{is_waiting}}
            ORDER BY o.version DESC, o.sealed DESC, o.share DESC LIMIT 1)))
), seen AS MATERIALIZED (
    SELECT place.lane, place.most, merged.n, merged.cell, merged.id, merged.address,
        merged.version NOT BETWEEN ($5::int[])[merged.n] AND ($6::int[])[merged.n]
            OR merged.retry_at > statement_timestamp() AS is_unknown,
        row_number() OVER (ORDER BY merged.available_at, merged.seq, merged.id ROWS UNBOUNDED PRECEDING) AS rank
    FROM unnest($7::smallint[], $8::bigint[]) WITH ORDINALITY AS place (lane, most, n), LATERAL (
        SELECT m.n, m.cell, first.* FROM (SELECT *, (place.n::int - 1) * cardinality($2) + n AS cell FROM member) AS m, LATERAL (
            (SELECT o.id, o.ctid AS address, o.available_at, o.seq, o.version, o.retry_at FROM "public"."outbox" AS o
            WHERE m.has_written AND ($9::timestamptz[])[m.cell] < $18 AND {{queue_hash_is(m.topic, m.subscriber)}}
                AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key) = (m.topic, m.subscriber, place.lane, 0)
                AND {{is_waiting}} AND o.available_at <= LEAST(statement_timestamp(), $12)
            ORDER BY o.version, o.sealed, o.share, o.available_at, o.seq, o.id
            LIMIT ($4::bigint[])[m.n])
            UNION ALL
            (SELECT o.id, o.ctid, o.available_at, o.seq, o.version, NULL FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = (m.topic, m.subscriber, place.lane)
                AND o.state = 'pending' AND o.fencing_token IS NOT NULL
                AND o.available_at >= ($9::timestamptz[])[m.cell] AND o.available_at <= LEAST(statement_timestamp(), $12)
                AND o.id NOT IN (SELECT unnest($10::uuid[]))
            ORDER BY o.available_at, o.seq, o.id
            LIMIT ($4::bigint[])[m.n])) AS first
        ORDER BY first.available_at, first.seq, first.id
        LIMIT place.most) AS merged
), horizon AS MATERIALIZED (
    SELECT lane, sum(found) = min(most) OR max(last) > $13::bigint AS is_full, min(CASE WHEN found = $4[n] THEN last
        WHEN found > $4[n] THEN (SELECT rank FROM seen WHERE seen.cell = cells.cell ORDER BY rank OFFSET $4[cells.n] - 1 LIMIT 1) END) AS rank
    FROM (SELECT cell, min(lane) AS lane, min(most) AS most, min(n) AS n, count(*) AS found, max(rank) AS last
        FROM seen GROUP BY cell) AS cells
    GROUP BY lane
), sized AS MATERIALIZED (
    SELECT seen.n, seen.cell, row.* FROM seen, LATERAL (
        SELECT {{unwritten_columns}}, {{bytes}} AS bytes
        FROM "public"."outbox" AS o WHERE o.ctid = seen.address OFFSET 0) AS row
    WHERE (seen.rank <= LEAST($13, (SELECT min(rank) FROM horizon))
            OR seen.rank <= LEAST($13, (SELECT horizon.rank FROM horizon WHERE horizon.lane = seen.lane)))
        AND NOT EXISTS (SELECT FROM seen WHERE is_unknown)
), fitting AS MATERIALIZED (
    SELECT * FROM sized LIMIT {{rows_that_fit($14, $13)}}
), recorded AS (
    {{record_cells(fitting, $19[n])}}
    RETURNING claimed.n, claimed.cell, l.lane
), written AS (
    UPDATE "public"."outbox" AS o
    SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $17, claimed_by = $16,
        leased_until = statement_timestamp() + $15, retry_at = NULL
    WHERE o.id = ANY(ARRAY(SELECT id FROM fitting WHERE fencing_token IS NULL AND cell = ANY(ARRAY(SELECT cell FROM recorded))))
        AND o.state || '' = 'pending' AND o.unsettled + 0 = 0 AND o.subscriber || '' = $19[array_position($2, o.topic)]
    RETURNING o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, o.message_id, o.expires_from,
        o.expires_after_ms, o.on_expiry, o.dedup_window_ms, {{last_failure(1)}}, o.ctid, o.version, {{last_failed_attempt}}, o.sealed, o.seq,
        o.fencing_token, o.lane, text 'row', array_position($2, o.topic)
), others AS MATERIALIZED (
    SELECT *, ARRAY(
        SELECT "public"."outbox_queue_hash"(topic, '') FROM unnest(published) AS topic
        UNION ALL
        SELECT "public"."outbox_queue_hash"(topic, $20) FROM unnest(copied) AS topic) AS hashes
    FROM (
        SELECT recorded, cardinality(own) AS topics,
            ARRAY(SELECT topic FROM unnest(own) AS topic WHERE topic <> ALL(ARRAY(SELECT topic FROM member WHERE subscriber = '')))
                AS published,
            ARRAY(SELECT topic FROM unnest(recorded) AS topic WHERE topic <> ALL(ARRAY(SELECT topic FROM member WHERE subscriber <> '')))
                AS copied
        FROM (SELECT recorded, CASE WHEN $20 = '(unnamed)' THEN recorded ELSE ARRAY(
            SELECT topic FROM "public"."outbox_subscribers" WHERE topic = ANY(recorded) AND subscriber = $20) END AS own
            FROM listed OFFSET 0) AS reader
        OFFSET 0) AS unmerged
)
SELECT id, key, payload, headers, attempts, created_at, available_at, message_id, expires_from, expires_after_ms, on_expiry,
    dedup_window_ms, last_failure, address, version, failed, sealed, seq, fencing_token, lane,
    'row' AS kind, n, NULL::int[] AS topics, NULL::int[] AS unknown, NULL::boolean AS is_complete
FROM fitting WHERE fencing_token IS NOT NULL
UNION ALL
SELECT *, NULL, NULL, NULL FROM written
UNION ALL
SELECT NULL, NULL, NULL, NULL, NULL, NULL, (
        SELECT min((SELECT o.available_at FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = (other.topic, '', horizon.lane)
                AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            ORDER BY o.available_at LIMIT 1))
        FROM unnest((SELECT published FROM others)) AS other (topic)),
    NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL,
    is_full OR rank IS NOT NULL, NULL, NULL, lane, 'lane', NULL, ARRAY(SELECT n FROM recorded WHERE recorded.lane = horizon.lane), NULL,
    horizon.lane <> ALL(ARRAY(SELECT lane FROM fitting WHERE fencing_token IS NULL AND id NOT IN (SELECT id FROM written)))
    AND NOT EXISTS (SELECT FROM member AS m WHERE (
        SELECT l.holder = $16 AND l.fencing_token = $3[m.n] AND l.held_until > statement_timestamp() FROM "public"."outbox_lanes" AS l
        WHERE (l.topic, l.subscriber, l.lane) = (m.topic, m.subscriber, horizon.lane)) IS NOT TRUE)
FROM horizon
UNION ALL
SELECT {{snapshot_columns}},
    'group', (SELECT topics FROM others), ARRAY(SELECT n FROM member), ARRAY(SELECT n FROM seen WHERE is_unknown),
    EXISTS (SELECT FROM seen) AND (
        SELECT $2 <@ recorded AND coalesce(
            (SELECT true FROM "public"."outbox" AS o
                WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = ANY(hashes) AND {{is_waiting}} LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o
                WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = ANY(hashes) AND o.unsettled > 0 LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o
                WHERE o.topic COLLATE "C" = ANY(published) AND o.subscriber = '' AND o.lane > 0 AND o.state = 'dead'
                ORDER BY o.topic COLLATE "C" LIMIT 1),
            (SELECT true FROM "public"."outbox" AS o
                WHERE o.topic COLLATE "C" = ANY(copied) AND o.subscriber = $20 AND o.lane > 0 AND o.state = 'dead'
                ORDER BY o.topic COLLATE "C" LIMIT 1)) IS NULL
        FROM others);
