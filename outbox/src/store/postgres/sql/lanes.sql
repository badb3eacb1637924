-- name: take
-- Locks the lanes in name order, so that two relays cannot deadlock.
INSERT INTO "public"."outbox_duties" AS duty (name, holder, held_until)
SELECT lane.name, $2, statement_timestamp() + $3 * interval '1 microsecond'
FROM unnest($1::text[]) AS lane (name)
WHERE NOT EXISTS (SELECT FROM "public"."outbox_duties" AS held
    WHERE held.name = lane.name AND held.holder <> $2 AND held.held_until > statement_timestamp())
ORDER BY lane.name
ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE duty.holder = excluded.holder OR duty.held_until <= statement_timestamp()
RETURNING duty.name;

-- name: keep
-- $4 holds the tokens of the lanes that this relay has restored. If a token differs, someone else has restored that lane in the
-- meantime, and this relay has lost it.
UPDATE "public"."outbox_duties" AS duty
SET held_until = statement_timestamp() + $3 * interval '1 microsecond'
FROM unnest($1::text[], $4::uuid[]) AS kept (name, fencing_token)
WHERE duty.name = kept.name AND duty.holder = $2 AND duty.held_until > statement_timestamp()
    AND duty.fencing_token IS NOT DISTINCT FROM coalesce(kept.fencing_token, duty.fencing_token)
RETURNING duty.name;

-- name: leave
UPDATE "public"."outbox_duties" AS duty SET held_until = statement_timestamp()
WHERE duty.name = ANY($1::text[]) AND duty.holder = $2
RETURNING duty.name;

-- name: restore
-- Makes the unsettled rows of a lane and of its keys' queues pending again. For lane `07`, that covers `07` and `07k...`, and
-- nothing from `07l` on. Returns the time left on the longest lease, and the number of restored rows.
--
-- All rows are locked first, so that none is renewed or settled while others are restored. Looking them up by id locks them in the
-- same order as a settle does. `unsettled + 0` matches no index, which forces that lookup.
--
-- A row with the nil token was in flight if the lane's row lists it in `in_hand`. The lane's lease applies to such rows, unless the
-- caller itself held the lane with token $3 and has nothing in flight. Restored rows are ordinary pending rows, so a late settle
-- matches none of them.
WITH duty AS MATERIALIZED (
    SELECT in_hand, CASE WHEN fencing_token = $3 THEN NULL ELSE leased_until END AS leased_until
    FROM "public"."outbox_duties" WHERE name = $1
    FOR NO KEY UPDATE
), left_over AS MATERIALIZED (
    SELECT o.id, CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000'
        THEN (SELECT leased_until FROM duty) ELSE o.leased_until END AS leased_until
    FROM "public"."outbox" AS o
    WHERE o.id = ANY(ARRAY(
            SELECT unnest(in_hand) FROM duty
            UNION ALL
            SELECT id FROM "public"."outbox"
            WHERE topic COLLATE "C" >= $1 || 'k' AND topic COLLATE "C" < $1 || 'l' AND unsettled > 0
                AND state IN ('pending', 'processing')))
        AND o.unsettled + 0 > 0 AND o.state || '' IN ('pending', 'processing') AND starts_with(o.topic, $1)
    FOR UPDATE
), live AS MATERIALIZED (
    SELECT max(leased_until) AS until FROM left_over WHERE leased_until > statement_timestamp()
), restored AS (
    UPDATE "public"."outbox" AS o
    SET state = 'pending', attempts = CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000'
        THEN LEAST(o.attempts + 1, 2000000000) ELSE o.attempts END,
        unsettled = 0, fencing_token = NULL, leased_until = NULL
    WHERE o.id = ANY(ARRAY(SELECT id FROM left_over)) AND (SELECT until FROM live) IS NULL
    RETURNING o.id
), in_order AS (
    UPDATE "public"."outbox_duties" SET fencing_token = $2, in_hand = NULL, leased_until = NULL
    WHERE name = $1 AND (SELECT until FROM live) IS NULL
)
SELECT (extract(epoch FROM (SELECT until FROM live) - statement_timestamp()) * 1000000)::bigint,
    (SELECT count(*) FROM restored);

-- name: lines
-- Finds each lane and each key's queue with one index descent.
WITH RECURSIVE waiting AS (
    (SELECT o.topic COLLATE "C" AS topic FROM "public"."outbox" AS o
        WHERE o.state = 'pending' AND o.unsettled = 0
            AND o.topic COLLATE "C" >= $1 || '/' AND o.topic COLLATE "C" < $1 || '0'
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1)
    UNION ALL
    SELECT later.topic FROM waiting, LATERAL (
        SELECT o.topic COLLATE "C" AS topic FROM "public"."outbox" AS o
        WHERE o.state = 'pending' AND o.unsettled = 0
            AND o.topic COLLATE "C" > waiting.topic AND o.topic COLLATE "C" < $1 || '0'
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
), dead AS (
    (SELECT o.topic COLLATE "C" AS topic FROM "public"."outbox" AS o
        WHERE o.state = 'dead' AND o.topic COLLATE "C" >= $1 || '/' AND o.topic COLLATE "C" < $1 || '0'
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1)
    UNION ALL
    SELECT later.topic FROM dead, LATERAL (
        SELECT o.topic COLLATE "C" AS topic FROM "public"."outbox" AS o
        WHERE o.state = 'dead' AND o.topic COLLATE "C" > dead.topic AND o.topic COLLATE "C" < $1 || '0'
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT line.topic, (line.topic IN (SELECT topic FROM dead))::int,
    (extract(epoch FROM (
        SELECT o.leased_until FROM "public"."outbox" AS o
        WHERE o.topic = line.topic COLLATE "C" AND o.state = 'pending' AND o.unsettled = 0
        ORDER BY o.version, o.available_at, o.id LIMIT 1
    ) - statement_timestamp()) * 1000000)::bigint
FROM (SELECT topic FROM waiting UNION SELECT topic FROM dead) AS line;

-- name: held
-- The common start of the statements that take the next rows, which are assembled from the blocks down to `lock`. $1 lists the
-- lanes, $3 the places to read (each a lane or a key's queue), and $6 the watermark of each place. Rows wait if they come after a
-- row with a version that this relay cannot read.
--
-- Most rows of a lane are inserted as `processing`, with the nil token and with their position in `leased_until`. A claim therefore
-- does not have to update them. Instead, the lane's row in `outbox_duties` and $11 list the rows that are in flight.
--
-- A transaction that changes a lane's rows without holding the lane also changes `held_until`. These statements may still see the
-- old rows in their snapshot. In that case `seen` and `duty` differ, and they return nothing.
WITH held AS MATERIALIZED (
    SELECT asked.lane, asked.place, asked.most, asked.place <> asked.lane AS is_line,
        timestamptz 'epoch' + asked.watermark * interval '1 microsecond' AS watermark,
        LEAST(statement_timestamp(), timestamptz 'epoch' + $7 * interval '1 microsecond') AS now
    FROM unnest($1::text[], $3::text[], $4::bigint[], $6::bigint[]) AS asked (lane, place, most, watermark),
        "public"."outbox_duties" AS duty, "public"."outbox_duties" AS seen
    WHERE duty.name = asked.lane AND duty.holder = $2 AND duty.fencing_token = $5 AND duty.held_until > statement_timestamp()
        AND seen.name = asked.lane AND seen.held_until = duty.held_until
    ORDER BY duty.name
    FOR NO KEY UPDATE OF duty
), places AS MATERIALIZED (
    SELECT held.*, LEAST(
        (SELECT o.available_at FROM "public"."outbox" AS o
            WHERE o.topic = held.place COLLATE "C" AND o.version > $9 AND o.state = 'pending' AND o.unsettled = 0
            ORDER BY o.version, o.available_at LIMIT 1),
        (SELECT o.available_at FROM "public"."outbox" AS o
            WHERE o.topic = held.place COLLATE "C" AND o.version < $8 AND o.state = 'pending' AND o.unsettled = 0
            ORDER BY o.version, o.available_at LIMIT 1),
        (SELECT o.leased_until FROM "public"."outbox" AS o
            WHERE NOT held.is_line AND o.topic = held.place COLLATE "C" AND o.version > $9 AND o.unsettled > 0
            ORDER BY o.version, o.leased_until LIMIT 1),
        (SELECT o.leased_until FROM "public"."outbox" AS o
            WHERE NOT held.is_line AND o.topic = held.place COLLATE "C" AND o.version < $8 AND o.unsettled > 0
            ORDER BY o.version, o.leased_until LIMIT 1),
        'infinity') AS unread
    FROM held
);

-- name: unwritten
-- The fast path, which is enough for most claims: selects rows of one version that have not been updated since they were published,
-- from lanes only. A lane that has other due rows is left to `next`. $16 lists the in-flight rows at or after the watermarks.
, first AS MATERIALIZED (
    SELECT places.lane, row.*
    FROM places, LATERAL (
        SELECT o.id, o.ctid AS row, o.key, o.payload, o.headers, o.attempts, o.created_at, o.leased_until,
            CASE WHEN o.attempts > 0 THEN (o.errors->-1->'attempt')::bigint END AS failed
        FROM "public"."outbox" AS o
        WHERE o.topic = places.lane COLLATE "C" AND o.version = $8 AND o.unsettled > 0
            AND o.fencing_token = '00000000-0000-0000-0000-000000000000'
            AND o.leased_until >= places.watermark AND o.leased_until < places.unread AND o.leased_until <= places.now
            AND o.id NOT IN (SELECT unnest($16::uuid[]))
        ORDER BY o.leased_until, o.id
        LIMIT places.most) AS row
    WHERE (SELECT o.id FROM "public"."outbox" AS o
        WHERE o.topic = places.lane COLLATE "C" AND o.version = $8 AND o.state = 'pending' AND o.unsettled = 0
            AND o.available_at < places.unread AND o.available_at <= places.now
        ORDER BY o.available_at LIMIT 1) IS NULL
);

-- name: next
-- The general path: selects the earliest published rows across all places, because those rows share table pages.
, due AS MATERIALIZED (
    SELECT places.lane, places.place, row.*
    FROM places, LATERAL (
        SELECT few.*
        FROM generate_series($8::int, $9::int) AS read (version), LATERAL (
            (SELECT o.id, o.ctid AS row, o.available_at AS due_at, o.leased_until, true AS is_written
            FROM "public"."outbox" AS o
            WHERE o.topic = places.place COLLATE "C" AND o.version = read.version
                AND o.state = 'pending' AND o.unsettled = 0
                AND o.available_at < places.unread AND o.available_at <= places.now
            ORDER BY o.available_at, o.id
            LIMIT places.most)
            UNION ALL
            (SELECT o.id, o.ctid, o.leased_until, NULL, false
            FROM "public"."outbox" AS o
            WHERE NOT places.is_line AND o.topic = places.place COLLATE "C" AND o.version = read.version
                AND o.unsettled > 0 AND o.fencing_token = '00000000-0000-0000-0000-000000000000'
                AND o.leased_until < places.unread AND o.leased_until <= places.now
                AND o.id NOT IN (SELECT unnest($11::uuid[]))
            ORDER BY o.leased_until, o.id
            LIMIT places.most)) AS few
        ORDER BY few.due_at, few.id
        LIMIT places.most) AS row
    WHERE NOT places.is_line OR (SELECT dead.id FROM "public"."outbox" AS dead
        WHERE dead.topic = places.place COLLATE "C" AND dead.state = 'dead'
        ORDER BY dead.version, coalesce(dead.settled_at, dead.created_at), dead.id LIMIT 1) IS NULL
), first AS MATERIALIZED (
    SELECT due.id, due.lane, due.row, due.is_written FROM due
    WHERE due.place <> ALL(ARRAY(SELECT place FROM due WHERE leased_until > statement_timestamp()))
    ORDER BY due.due_at, due.id
    LIMIT $10
);

-- name: in_hand
-- Records the in-flight rows of each lane that the claim takes rows from: the new rows, plus those already in flight, which are the
-- slice of $11 from $12 to $13.
, in_hand AS (
    UPDATE "public"."outbox_duties" AS duty
    SET in_hand = hand.ids || (
            SELECT ($11::uuid[])[min(place.first):max(place.last)]
            FROM unnest($1::text[], $12::int[], $13::int[]) AS place (lane, first, last)
            WHERE place.lane = hand.lane AND place.first <= place.last),
        leased_until = statement_timestamp() + $14 * interval '1 microsecond'
    FROM (SELECT lane, array_agg(id) AS ids FROM first GROUP BY lane) AS hand
    WHERE duty.name = hand.lane
);

-- name: read
-- Values that are the same for all rows are returned once, in an extra row with a NULL id.
SELECT id, key, payload, headers, LEAST(attempts + 1, 2000000000), created_at, leased_until, row, failed, NULL::bigint
FROM first
UNION ALL
SELECT NULL, NULL, NULL, NULL, NULL, NULL, statement_timestamp(), NULL,
    pg_snapshot_xmin(pg_current_snapshot())::text::bigint, pg_current_xact_id()::text::bigint
WHERE EXISTS (SELECT FROM first);

-- name: claim
-- Rows that were updated after their publish are claimed with an UPDATE. It waits for a locked row, because skipping the row would
-- let the next message of its key overtake it.
, written AS (
    UPDATE "public"."outbox" AS o
    SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $15,
        leased_until = statement_timestamp() + $14 * interval '1 microsecond'
    WHERE o.id = ANY(ARRAY(SELECT id FROM first WHERE is_written))
        AND o.state || '' = 'pending' AND o.unsettled + 0 = 0
    RETURNING o.id, o.key, o.payload, o.headers, o.attempts, o.created_at, o.available_at, statement_timestamp(), o.version,
        coalesce((o.errors->-1->'attempt')::int, 0), o.fencing_token
)
SELECT * FROM written
UNION ALL
SELECT o.id, o.key, o.payload, o.headers, LEAST(o.attempts + 1, 2000000000), o.created_at, o.leased_until,
    statement_timestamp(), o.version, coalesce((o.errors->-1->'attempt')::int, 0), o.fencing_token
FROM "public"."outbox" AS o
WHERE o.ctid = ANY(ARRAY(SELECT row FROM first WHERE NOT is_written));

-- name: lock
-- Checks the topic again, because a transaction that had the rows locked may have moved them.
SELECT o.id, o.key FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT id FROM first)) AND o.topic || '' = ANY($3)
    AND (o.state || '' = 'pending' AND o.unsettled + 0 = 0 OR o.fencing_token = '00000000-0000-0000-0000-000000000000')
FOR UPDATE;

-- name: settled
-- Makes rows with expired leases pending again, where older relays that do not support lanes left them under the plain topic.
UPDATE "public"."outbox" AS o
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE o.topic = $1 COLLATE "C" AND o.unsettled > 0 AND o.state IN ('pending', 'processing')
    AND o.leased_until <= statement_timestamp()
RETURNING o.id;

-- name: plain
SELECT o.id, o.key FROM "public"."outbox" AS o
WHERE o.topic = $1 COLLATE "C" AND o.state = 'pending' AND o.unsettled = 0
    AND o.available_at <= statement_timestamp()
ORDER BY o.version, o.available_at, o.id
LIMIT $2
FOR UPDATE;

-- name: spread
-- Removes the version tag, because rows in a lane have none; see `message_version.rs`. Clears the dedup key, which would only be
-- unique within one lane. The rows keep their original positions, which may be before the lane's watermark, so they are stored as
-- ordinary pending rows.
UPDATE "public"."outbox" AS o SET topic = moved.topic, dedup_key = NULL,
    version = CASE WHEN o.version BETWEEN 2140010000 AND 2141169999 THEN o.version % 10000 ELSE o.version END
FROM unnest($1::uuid[], $2::text[]) AS moved (id, topic)
WHERE o.id = ANY(ARRAY[moved.id]) AND o.state || '' = 'pending' AND o.unsettled + 0 = 0
RETURNING o.id;

-- name: first
SELECT o.id, o.key, (o.state = 'dead')::int, o.errors::text,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS w
        WHERE w.topic = $1 COLLATE "C" AND w.state = 'pending' AND w.unsettled = 0 LIMIT $2) AS few)
FROM (
    (SELECT * FROM "public"."outbox" WHERE topic = $1 COLLATE "C" AND state = 'dead'
        ORDER BY version, coalesce(settled_at, created_at), id LIMIT 1)
    UNION ALL
    (SELECT * FROM "public"."outbox" WHERE topic = $1 COLLATE "C" AND state = 'pending' AND unsettled = 0
        ORDER BY version, available_at, id LIMIT 1)
) AS o
LIMIT 1;

-- name: pass_over
UPDATE "public"."outbox" AS o SET topic = $2
WHERE o.id = ANY(ARRAY(
        SELECT id FROM "public"."outbox" WHERE topic = $1 COLLATE "C" AND state = 'dead'
        ORDER BY version, coalesce(settled_at, created_at), id))
    AND o.state || '' = 'dead'
RETURNING o.id;

-- name: gather
-- Adds the version tag that a sealed row needs outside a lane; see `message_version.rs`.
UPDATE "public"."outbox" AS o
SET topic = $1, state = CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000' THEN 'pending' ELSE o.state END,
    version = CASE WHEN o.version < 10000 AND substr(o.payload::text, 1, 17) = '{"outbox-sealed":' THEN o.version + 2141000000 ELSE o.version END,
    unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE o.id = ANY(ARRAY(
        (SELECT id FROM "public"."outbox" WHERE state = 'pending' AND unsettled = 0
            AND topic COLLATE "C" >= $1 || '/' AND topic COLLATE "C" < $1 || '0'
            ORDER BY topic COLLATE "C", version LIMIT $2)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE state = 'dead'
            AND topic COLLATE "C" >= $1 || '/' AND topic COLLATE "C" < $1 || '0'
            ORDER BY topic COLLATE "C", version LIMIT $2)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE state = 'delivered'
            AND topic COLLATE "C" >= $1 || '/' AND topic COLLATE "C" < $1 || '0'
            ORDER BY topic COLLATE "C", version LIMIT $2)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE unsettled > 0 AND fencing_token = '00000000-0000-0000-0000-000000000000'
            AND topic COLLATE "C" >= $1 || '/' AND topic COLLATE "C" < $1 || '0'
            ORDER BY topic COLLATE "C", version LIMIT $2)))
    AND (o.state <> 'processing' AND o.unsettled + 0 = 0 OR o.fencing_token = '00000000-0000-0000-0000-000000000000')
RETURNING o.id;
