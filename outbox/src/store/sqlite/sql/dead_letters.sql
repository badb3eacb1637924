-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.version, o.key, o.attempts, o.redrives, o.errors, o.created_at,
    ifnull(o.settled_at, o.created_at)
FROM "main"."outbox" AS o INDEXED BY "outbox_dead"
WHERE o.state = 'dead'
    AND (?1 IS NULL OR o.topic = ?1 OR instr(o.topic, ?1 || '/') = 1
        OR instr(o.topic, ?1 || '@') = 1) AND (?2 IS NULL OR o.key = ?2)
    AND (?3 IS NULL OR instr(json_extract(o.errors, '$[#-1].text'), ?3) > 0)
    AND (?4 IS NULL OR ifnull(o.settled_at, o.created_at) <= ?4)
    AND (?5 IS NULL OR ifnull(o.settled_at, o.created_at) >= ?5)
    AND ifnull(o.settled_at, o.created_at) <= ifnull(?6, 9223372036854775807)
    AND (?6 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?6, ?7))
ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
LIMIT ?8;

-- name: count
-- A negative LIMIT means no limit.
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_dead"
WHERE o.state = 'dead'
    AND (?1 IS NULL OR o.topic = ?1 OR instr(o.topic, ?1 || '/') = 1
        OR instr(o.topic, ?1 || '@') = 1) AND (?2 IS NULL OR o.key = ?2)
    AND (?3 IS NULL OR instr(json_extract(o.errors, '$[#-1].text'), ?3) > 0)
    AND (?4 IS NULL OR ifnull(o.settled_at, o.created_at) <= ?4)
    AND (?5 IS NULL OR ifnull(o.settled_at, o.created_at) >= ?5) LIMIT ifnull(?6, -1));

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT substr(topic, 1, instr(topic || '/', '/') - 1) AS plain, error, count(*)
FROM (
    SELECT o.topic, json_extract(o.errors, '$[#-1].text') AS error
    FROM "main"."outbox" AS o INDEXED BY "outbox_dead"
    WHERE o.state = 'dead'
        AND (?1 IS NULL OR o.topic = ?1 OR instr(o.topic, ?1 || '/') = 1
            OR instr(o.topic, ?1 || '@') = 1) AND (?2 IS NULL OR o.key = ?2)
        AND (?3 IS NULL OR instr(json_extract(o.errors, '$[#-1].text'), ?3) > 0)
        AND (?4 IS NULL OR ifnull(o.settled_at, o.created_at) <= ?4)
        AND (?5 IS NULL OR ifnull(o.settled_at, o.created_at) >= ?5)
    ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
    LIMIT ?6)
GROUP BY plain, error
ORDER BY 3 DESC, 1, 2;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the key and payload only if the payload is being
-- replaced.
SELECT o.topic, iif(?2, o.key, NULL), iif(?2, o.payload, NULL) FROM "main"."outbox" AS o
WHERE o.id = ?1 AND o.state = 'dead';

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'pending', attempts = 0, unsettled = 0, redrives = min(redrives + 1, 2000000000), fencing_token = NULL,
    payload = ifnull(?2, payload), version = ifnull(?4, version),
    headers = iif(instr(headers, '"outbox-expires"') > 0, json_replace(headers, '$."outbox-expires"', 'never'), headers),
    available_at = iif(instr(topic, '/') > 0, available_at, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    leased_until = NULL, settled_at = NULL
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'dead'
    AND (?3 IS NULL OR ((topic = ?3 OR instr(topic, ?3 || '/') = 1 OR instr(topic, ?3 || '@') = 1) AND version BETWEEN ?5 AND ?4));

-- name: note
-- The id of a discarded message can be published again, so a note with this id may already exist.
INSERT INTO "main"."outbox_discarded"
    (id, topic, version, key, attempts, redrives, errors, reason, created_at, died_at)
SELECT o.id, substr(o.topic, 1, instr(o.topic || '/', '/') - 1), o.version, o.key, o.attempts, o.redrives,
    o.errors, ?2, o.created_at,
    ifnull(o.settled_at, o.created_at)
FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'dead'
ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, version = excluded.version, key = excluded.key,
    attempts = excluded.attempts, redrives = excluded.redrives, errors = excluded.errors,
    reason = excluded.reason, created_at = excluded.created_at, died_at = excluded.died_at,
    discarded_at = excluded.discarded_at;

-- name: discard
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'dead';

-- name: sweep
SELECT o.id, ifnull(o.settled_at, o.created_at)
FROM "main"."outbox" AS o INDEXED BY "outbox_dead"
WHERE o.state = 'dead'
    AND (?1 IS NULL OR o.topic = ?1 OR instr(o.topic, ?1 || '/') = 1
        OR instr(o.topic, ?1 || '@') = 1) AND (?2 IS NULL OR o.key = ?2)
    AND (?3 IS NULL OR instr(json_extract(o.errors, '$[#-1].text'), ?3) > 0)
    AND (?4 IS NULL OR ifnull(o.settled_at, o.created_at) <= ?4)
    AND (?5 IS NULL OR ifnull(o.settled_at, o.created_at) >= ?5)
    AND ifnull(o.settled_at, o.created_at) >= ifnull(?6, 0)
    AND (?6 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) > (?6, ?7))
ORDER BY ifnull(o.settled_at, o.created_at), o.id
LIMIT ?8;

-- name: discarded
SELECT id, topic, version, key, attempts, redrives, errors, created_at, died_at, reason, discarded_at
FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
WHERE (?1 IS NULL OR topic = ?1) AND discarded_at <= ifnull(?2, 9223372036854775807)
    AND (?2 IS NULL OR (discarded_at, id) < (?2, ?3))
ORDER BY discarded_at DESC, id DESC
LIMIT ?4;
