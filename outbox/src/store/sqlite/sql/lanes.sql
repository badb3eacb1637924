-- name: take
-- Binds a JSON array of lane names. This cannot wait for another relay, because the transaction already has the file's write lock.
INSERT INTO "main"."outbox_duties" AS duty (name, holder, held_until)
SELECT lane.value, ?2, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3
FROM json_each(?1) AS lane WHERE true
ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE duty.holder = excluded.holder
    OR duty.held_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
RETURNING name;

-- name: keep
UPDATE "main"."outbox_duties"
SET held_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3
WHERE name IN (SELECT value FROM json_each(?1)) AND holder = ?2
    AND held_until > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
RETURNING name;

-- name: leave
UPDATE "main"."outbox_duties"
SET held_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
WHERE name IN (SELECT value FROM json_each(?1)) AND holder = ?2;

-- name: live
-- Returns the time left on the longest lease in a lane and its keys' queues. For lane `07`, that covers `07` and `07k...`, and
-- nothing from `07l` on.
SELECT max(leased_until) - CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
FROM "main"."outbox" INDEXED BY "outbox_lease"
WHERE topic >= ?1 AND topic < ?1 || 'l' AND unsettled > 0 AND state = 'processing';

-- name: restore
UPDATE "main"."outbox" INDEXED BY "outbox_lease"
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE topic >= ?1 AND topic < ?1 || 'l' AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: lines
-- Finds each lane and each key's queue with one index descent.
WITH RECURSIVE waiting (topic) AS (
    SELECT min(topic) FROM "main"."outbox" INDEXED BY "outbox_claim"
    WHERE state = 'pending' AND unsettled = 0 AND topic >= ?1 || '/' AND topic < ?1 || '0'
    UNION ALL
    SELECT (SELECT min(o.topic) FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.state = 'pending' AND o.unsettled = 0 AND o.topic > waiting.topic AND o.topic < ?1 || '0')
    FROM waiting WHERE waiting.topic IS NOT NULL
), dead (topic) AS (
    SELECT min(topic) FROM "main"."outbox" INDEXED BY "outbox_dead_route"
    WHERE state = 'dead' AND topic >= ?1 || '/' AND topic < ?1 || '0'
    UNION ALL
    SELECT (SELECT min(o.topic) FROM "main"."outbox" AS o INDEXED BY "outbox_dead_route"
        WHERE o.state = 'dead' AND o.topic > dead.topic AND o.topic < ?1 || '0')
    FROM dead WHERE dead.topic IS NOT NULL
)
SELECT line.topic, line.topic IN (SELECT topic FROM dead WHERE topic IS NOT NULL),
    (SELECT o.leased_until FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = line.topic AND o.state = 'pending' AND o.unsettled = 0
        ORDER BY o.version, o.available_at, o.id LIMIT 1)
        - CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
FROM (SELECT topic FROM waiting UNION SELECT topic FROM dead) AS line
WHERE line.topic IS NOT NULL;

-- name: held
SELECT 1 FROM "main"."outbox_duties"
WHERE name = ?1 AND holder = ?2 AND held_until > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: unread
-- Returns the due time of the first row with a version that this relay cannot read. Rows after it have to wait.
SELECT available_at FROM "main"."outbox" INDEXED BY "outbox_claim"
WHERE topic = ?1 AND state = 'pending' AND unsettled = 0 AND version > ?3
UNION ALL
SELECT available_at FROM "main"."outbox" INDEXED BY "outbox_claim"
WHERE topic = ?1 AND state = 'pending' AND unsettled = 0 AND version < ?2
ORDER BY 1 LIMIT 1;

-- name: dead
SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_dead_route" WHERE topic = ?1 AND state = 'dead' LIMIT 1;

-- name: due
-- Many rows can share a millisecond, so the rowid breaks ties: a new row gets a higher rowid than all existing rows.
SELECT id, available_at, rowid, leased_until > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), key
FROM "main"."outbox" INDEXED BY "outbox_claim"
WHERE topic = ?1 AND version = ?2 AND state = 'pending' AND unsettled = 0
    AND available_at <= min(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER),
        ifnull(?3, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)))
    AND available_at < ifnull(?4, 9e18)
ORDER BY available_at, rowid
LIMIT ?5;

-- name: claim
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?2,
    leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0
RETURNING id, key, payload, headers, attempts, created_at, available_at,
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), version,
    ifnull(json_extract(errors, '$[#-1].attempt'), 0);

-- name: settled
-- Makes rows with expired leases pending again, where older relays that do not support lanes left them under the plain topic.
UPDATE "main"."outbox" INDEXED BY "outbox_lease"
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE topic = ?1 AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: plain
SELECT id, key FROM "main"."outbox" INDEXED BY "outbox_claim"
WHERE topic = ?1 AND state = 'pending' AND unsettled = 0
    AND available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
ORDER BY version, available_at, id
LIMIT ?2;

-- name: spread
-- Binds a JSON object that maps ids to lanes. Removes the version tag, because rows in a lane have none; see `message_version.rs`.
-- Clears the dedup key, which would only be unique within one lane.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET topic = json_extract(?1, '$."' || id || '"'), dedup_key = NULL,
    version = CASE WHEN version BETWEEN 2140010000 AND 2141169999 THEN version % 10000 ELSE version END
WHERE id IN (SELECT key FROM json_each(?1)) AND state = 'pending' AND unsettled = 0;

-- name: first
SELECT o.id, o.key, o.state = 'dead', o.errors,
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS w INDEXED BY "outbox_claim"
        WHERE w.topic = ?1 AND w.state = 'pending' AND w.unsettled = 0 LIMIT ?2))
FROM "main"."outbox" AS o
WHERE o.id = ifnull(
    (SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_route" WHERE topic = ?1 AND state = 'dead' LIMIT 1),
    (SELECT id FROM "main"."outbox" INDEXED BY "outbox_claim"
        WHERE topic = ?1 AND state = 'pending' AND unsettled = 0 ORDER BY version, available_at, id LIMIT 1));

-- name: pass_over
UPDATE "main"."outbox" INDEXED BY "outbox_dead_route" SET topic = ?2 WHERE topic = ?1 AND state = 'dead';

-- name: gather
-- Adds the version tag that a sealed row needs outside a lane; see `message_version.rs`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET topic = ?1, leased_until = NULL,
    version = CASE WHEN version < 10000 AND substr(payload, 1, 17) = '{"outbox-sealed":' THEN version + 2141000000 ELSE version END
WHERE id IN (
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_claim"
            WHERE state = 'pending' AND unsettled = 0 AND topic >= ?1 || '/' AND topic < ?1 || '0' LIMIT ?2)
        UNION ALL
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_route"
            WHERE state = 'dead' AND topic >= ?1 || '/' AND topic < ?1 || '0' LIMIT ?2)
        UNION ALL
        SELECT id FROM (SELECT id FROM "main"."outbox" INDEXED BY "outbox_delivered"
            WHERE state = 'delivered' AND topic >= ?1 || '/' AND topic < ?1 || '0' LIMIT ?2))
    AND state <> 'processing' AND unsettled = 0;
