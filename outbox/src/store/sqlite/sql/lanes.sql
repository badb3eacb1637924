-- The order within a lane is `available_at`, then `ifnull(seq, rowid)`: many rows can share a millisecond, and a new row gets a higher
-- rowid than all existing rows.
--
-- The index has a separate range for each variant, so a statement that needs the first rows lists the variants with one descent each,
-- and reads the start of each range. To step to the next range, it compares with `>=` and adds 1 to the last column, because SQLite
-- reads all equal rows when it compares row values with `>`.

-- name: take
-- Binds lanes like `keep`. This cannot wait for another relay, because the transaction already has the file's write lock.
INSERT INTO "main"."outbox_lanes" AS l (topic, subscriber, lane, holder, held_until)
SELECT asked.value->>0, asked.value->>1, asked.value->>2, ?2, {{now}} + ?3
FROM json_each(?1) AS asked WHERE true
ON CONFLICT (topic, subscriber, lane) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE l.holder = excluded.holder OR l.held_until <= {{now}}
RETURNING topic, subscriber, lane;

-- name: keep
-- Binds `[[topic, subscriber, lane], ...]`.
UPDATE "main"."outbox_lanes"
SET held_until = {{now}} + ?3
WHERE (topic, subscriber, lane) IN (SELECT value->>0, value->>1, value->>2 FROM json_each(?1)) AND holder = ?2
    AND held_until > {{now}}
RETURNING topic, subscriber, lane;

-- name: leave
UPDATE "main"."outbox_lanes"
SET held_until = 0, holder = ?3
WHERE (topic, subscriber, lane) IN (SELECT value->>0, value->>1, value->>2 FROM json_each(?1)) AND holder = ?2;

-- name: live
-- For each listed lane with its keys' queues, returns the time left on the longest lease, and the number of claimed rows.
SELECT max(o.leased_until) FILTER (WHERE o.state = 'processing') - {{now}}, count(o.id)
FROM json_each(?1) AS asked LEFT JOIN "main"."outbox" AS o INDEXED BY "outbox_leases"
    ON o.topic = asked.value->>0 AND o.subscriber = asked.value->>1 AND o.lane = asked.value->>2
        AND o.unsettled > 0 AND o.state IN ('pending', 'processing')
GROUP BY asked.key ORDER BY asked.key;

-- name: free_expired
-- Makes rows outside the lanes pending again if their lease has expired.
UPDATE "main"."outbox" INDEXED BY "outbox_leases" SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE (topic, subscriber, lane) = (?1, ?2, 0) AND unsettled > 0 AND state IN ('pending', 'processing') AND leased_until <= {{now}};

-- name: recover
-- Makes the claimed rows of the listed lanes pending again. `live` must have found no lease in them, in the same transaction.
--
-- An ordered message is dead-lettered after a third crash in a row, but only a crash during its isolated run may count, and that run
-- sets `unsettled = 2`. After any other third crash, the row gets its attempt back.
UPDATE "main"."outbox" INDEXED BY "outbox_leases"
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL,
    attempts = attempts - (lane > 0 AND unsettled = 1 AND attempts - ifnull(json_extract(errors, '$[#-1].attempt'), 0) = 3)
WHERE (topic, subscriber, lane) IN (SELECT value->>0, value->>1, value->>2 FROM json_each(?1))
    AND unsettled > 0 AND state IN ('pending', 'processing');

-- name: mark_isolated
-- Records that the isolated run of a claimed row begins, so that `recover` counts a crash.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET unsettled = 2
WHERE id = ?1 AND fencing_token = ?2 AND state = 'processing';

-- name: lines
-- Binds `[[topic, subscriber], ...]`. The row that blocks a key is the first of its variant, and the only one with a retry time.
WITH RECURSIVE waiting (n, queue, parts) AS (
    SELECT key, value, json_array(1, -1e19, 0, 0) FROM json_each(?1)
    UNION ALL
    SELECT n, queue, (SELECT json_array(o.lane, o.blocked_key, o.version, o.sealed)
        FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.topic = queue->>0 AND o.subscriber = queue->>1 AND o.state = 'pending' AND o.unsettled = 0
            AND (o.lane, o.blocked_key, o.version, o.sealed) >= (parts->>0, parts->>1, parts->>2, (parts->>3) + 1)
        ORDER BY o.lane, o.blocked_key, o.version, o.sealed LIMIT 1)
    FROM waiting WHERE parts IS NOT NULL
), dead (n, queue, parts) AS (
    SELECT key, value, json_array(1, -1e19, 0) FROM json_each(?1)
    UNION ALL
    SELECT n, queue, (SELECT json_array(o.lane, o.blocked_key, o.version)
        FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE o.topic = queue->>0 AND o.subscriber = queue->>1 AND o.state = 'dead'
            AND (o.lane, o.blocked_key, o.version) >= (parts->>0, parts->>1, (parts->>2) + 1)
        ORDER BY o.lane, o.blocked_key, o.version LIMIT 1)
    FROM dead WHERE parts IS NOT NULL
)
SELECT blocked, max(is_dead), max(retry) - {{now}}, n
FROM (
    SELECT n, parts->>1 AS blocked, 0 AS is_dead,
        (SELECT o.retry_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
         WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
                = (queue->>0, queue->>1, parts->>0, parts->>1, parts->>2, parts->>3, 0)
            AND o.state = 'pending' AND o.unsettled = 0
         ORDER BY o.available_at, ifnull(o.seq, o.rowid), o.id LIMIT 1) AS retry
    FROM waiting WHERE parts->>2 > 0 AND parts->>1 <> 0
    UNION ALL
    SELECT n, parts->>1, 1, NULL FROM dead WHERE parts->>2 > 0 AND parts->>1 <> 0)
GROUP BY n, blocked;

-- name: probe
-- Binds a JSON array of lanes. The last column is a JSON array of `[lane, due time]`, with an entry for each variant of a lane. The
-- unnamed handler reports outages under the plain topic.
WITH RECURSIVE {{variants_outside_lanes}}, versions (asked, number) AS (
    SELECT value, 0 FROM json_each(?3)
    UNION ALL
    SELECT asked, (SELECT o.version FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (?1, ?2, asked, 0) AND o.state = 'pending' AND o.unsettled = 0
            AND o.version > number
        ORDER BY o.version LIMIT 1)
    FROM versions WHERE number IS NOT NULL
)
SELECT min({{now}}, ifnull(?4, 253402300799999)),
    EXISTS (SELECT 1 FROM "main"."outbox_pauses" WHERE topic IN (?1, '*') AND +subscriber IN ('', ?2)),
    {{has_subscribers(?1, ?2)}},
    (SELECT until FROM "main"."outbox_outages" WHERE topic = ?1 AND subscriber = replace(?2, '(unnamed)', '')),
    (SELECT min((SELECT o.available_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
                = (?1, ?2, 0, 0, parts->>0, parts->>1, parts->>2)
            AND o.state = 'pending' AND o.unsettled = 0
        ORDER BY o.available_at LIMIT 1))
     FROM variant WHERE parts->>0 > 0),
    (SELECT min(leased_until) FROM "main"."outbox" INDEXED BY "outbox_leases"
     WHERE (topic, subscriber, lane) = (?1, ?2, 0) AND unsettled > 0 AND state IN ('pending', 'processing')),
    (SELECT json_group_array(json_array(asked, (SELECT o.available_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?1, ?2, asked, 0, number, seal, 0)
            AND o.state = 'pending' AND o.unsettled = 0
        ORDER BY o.available_at LIMIT 1)))
     FROM versions CROSS JOIN (SELECT 0 AS seal UNION ALL SELECT 1) WHERE number > 0);

-- name: held
SELECT lane FROM "main"."outbox_lanes"
WHERE topic = ?1 AND subscriber = ?2 AND holder = ?3 AND held_until > {{now}};

-- name: group
-- Binds an order group, the relay, and the subscriber of the reader's copies. Returns what `GroupClaim::reads` expects.
SELECT q.topic, q.subscriber,
    {{is_paused(q.topic, q.subscriber)}} OR {{has_subscribers(q.topic, q.subscriber)}}
    OR EXISTS (SELECT 1 FROM "main"."outbox_outages" AS outage
        WHERE outage.topic = q.topic AND outage.subscriber = replace(q.subscriber, '(unnamed)', '') AND outage.until > {{now}}),
    (SELECT sum(1 << (l.lane - 1)) FROM "main"."outbox_lanes" AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.holder = ?2 AND l.held_until > {{now}}),
    {{has_unsettled(q.topic, q.subscriber, o.lane = 0)}},
    {{has_undelivered(q.topic, q.subscriber)}}
FROM (SELECT t.topic, listed.value AS subscriber FROM "main"."outbox_topics" AS t CROSS JOIN json_each(json_array('', ?3)) AS listed
    WHERE t.order_group = ?1) AS q
WHERE q.subscriber <> '' OR ?3 = '(unnamed)'
    OR EXISTS (SELECT 1 FROM "main"."outbox_subscribers" AS s WHERE s.topic = q.topic AND s.subscriber = ?3);

-- name: unmerged
-- Binds `[[topic, subscriber, lane], ...]`, and a limit. Returns what `GroupRows::add_unmerged` reads.
SELECT lane, min(due), count(*) FROM (
    SELECT o.lane, o.available_at AS due FROM json_each(?1) AS asked CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_waiting"
    WHERE {{in_asked_lane}} AND o.state = 'pending' AND o.unsettled = 0
    UNION ALL
    SELECT o.lane, o.available_at FROM json_each(?1) AS asked CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_leases"
    WHERE {{in_asked_lane}} AND o.unsettled > 0 AND o.state IN ('pending', 'processing')
    UNION ALL
    SELECT o.lane, iif(o.blocked_key <> 0, o.available_at, NULL)
    FROM json_each(?1) AS asked CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
    WHERE {{in_asked_lane}} AND o.state = 'dead'
    LIMIT ?2)
GROUP BY lane;

-- name: due
-- Binds lanes or keys' queues as `[[topic, subscriber, lane, blocked_key], ...]`. For each of their variants, returns the index in that
-- array, and the first due rows as one JSON text. A dead letter blocks a key's queue.
WITH RECURSIVE versions (asked, of_topic, of_reader, in_lane, of_key, number) AS (
    SELECT p.key, p.value->>0, p.value->>1, p.value->>2, p.value->>3, (SELECT o.version FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (p.value->>0, p.value->>1, p.value->>2, p.value->>3)
            AND o.state = 'pending' AND o.unsettled = 0
        ORDER BY o.version LIMIT 1)
    FROM json_each(?1) AS p
    UNION ALL
    SELECT asked, of_topic, of_reader, in_lane, of_key, (SELECT o.version FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (of_topic, of_reader, in_lane, of_key)
            AND o.state = 'pending' AND o.unsettled = 0 AND o.version > number
        ORDER BY o.version LIMIT 1)
    FROM versions WHERE number IS NOT NULL
)
SELECT asked, (SELECT json_group_array(json_array(available_at, place, id, number, CASE WHEN retry_at IS NULL THEN 0
        ELSE retry_at > {{now}} END, bytes))
    FROM (
        SELECT o.available_at, ifnull(o.seq, o.rowid) AS place, o.id, o.retry_at, {{bytes}} AS bytes
        FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
                = (of_topic, of_reader, in_lane, of_key, number, seal, 0)
            AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= min({{now}}, ifnull(?2, 253402300799999))
        ORDER BY 1, 2, 3
        LIMIT ?3))
FROM versions CROSS JOIN (SELECT 0 AS seal UNION ALL SELECT 1)
WHERE number IS NOT NULL AND (of_key = 0 OR NOT EXISTS (
    SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
    WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (of_topic, of_reader, in_lane, of_key) AND o.state = 'dead'));

-- name: claim
-- ?5 and ?6 are the rows' queue. They are NULL in a group's claim, which has already left out the topics with subscribers.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?2, claimed_by = ?4,
    retry_at = NULL, leased_until = {{now}} + ?3
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0 AND NOT {{has_subscribers(?5, ?6)}};

-- name: claimed
SELECT {{claimed_columns}}, {{now}}, version, ifnull(json_extract(errors, '$[#-1].attempt'), 0), sealed, ifnull(seq, rowid)
FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2;

-- name: claimed_at_once
-- Like `claimed`, for small rows, as one JSON text.
SELECT json_group_array(json_array(
        json_array({{claimed_columns}}),
        version, min(max(CAST(ifnull(json_extract(errors, '$[#-1].attempt'), 0) AS INTEGER), 0), 2000000000), sealed,
        ifnull(seq, rowid))),
    count(*), {{now}}
FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2
    AND length(payload) + ifnull(length(headers), 0) + ifnull(length(key), 0) <= 2000;

-- name: unsorted
-- Returns the first rows that are in no lane, and are due or have an expired lease.
WITH RECURSIVE {{variants_outside_lanes}}
SELECT next.id, next.available_at, ifnull(next.seq, next.rowid), next.key
FROM variant
CROSS JOIN "main"."outbox" AS next INDEXED BY "sqlite_autoindex_outbox_1" ON next.id IN (
    SELECT o.id FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
    WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            = (?1, ?2, 0, 0, parts->>0, parts->>1, parts->>2)
        AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}}
    ORDER BY o.available_at, ifnull(o.seq, o.rowid), o.id
    LIMIT ?3)
WHERE parts->>0 > 0
UNION ALL
SELECT id, available_at, ifnull(seq, rowid), key FROM "main"."outbox" INDEXED BY "outbox_leases"
WHERE (topic, subscriber, lane) = (?1, ?2, 0) AND unsettled > 0 AND state IN ('pending', 'processing')
ORDER BY 2, 3, 1
LIMIT ?3;

-- name: spread
-- Binds a JSON object that maps ids to lanes.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET lane = json_extract(?1, '$."' || id || '"'), share = 0
WHERE id IN (SELECT key FROM json_each(?1)) AND state = 'pending' AND unsettled = 0 AND lane = 0;

-- name: pass_over
UPDATE "main"."outbox" INDEXED BY "outbox_dead_routes" SET blocked_key = 0, retry_at = NULL
WHERE (topic, subscriber, lane, blocked_key) = (?1, ?2, ?3, ?4) AND state = 'dead';

-- name: pass_over_message
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET blocked_key = 0, retry_at = NULL
WHERE id = ?1 AND state = 'dead' AND blocked_key <> 0;

-- name: gather
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET lane = 0, blocked_key = 0, retry_at = NULL
WHERE id IN (
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_waiting"
            WHERE state = 'pending' AND unsettled = 0 AND topic = ?1 AND subscriber = ?2 AND lane > 0 LIMIT ?3)
        UNION ALL
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_routes"
            WHERE state = 'dead' AND topic = ?1 AND subscriber = ?2 AND lane > 0 LIMIT ?3)
        UNION ALL
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_kept"
            WHERE state = 'delivered' AND topic = ?1 AND subscriber = ?2 AND lane > 0 LIMIT ?3))
    AND state <> 'processing' AND unsettled = 0;
