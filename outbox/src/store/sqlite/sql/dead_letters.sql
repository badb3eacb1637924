-- name: by_time
-- This block or the next one fills `<<letters>>`. It reads the dead letters of all topics, in the order of their time.
"main"."outbox" AS o INDEXED BY "outbox_died" WHERE o.state = 'dead';

-- name: by_id
-- Those with the ids in ?9.
"main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" WHERE o.id IN (SELECT value FROM json_each(?9)) AND o.state = 'dead';

-- name: of_topics
-- The ids of up to ?3 dead letters of the topics ?1 and ?2.
SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_routes" WHERE topic IN (?1, ?2) AND state = 'dead' LIMIT ?3;

-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors, o.created_at,
    ifnull(o.settled_at, o.created_at), o.erased_at IS NOT NULL, o.blocked_key
FROM <<letters>>
    AND {{dead_letter_filter}} AND ifnull(o.settled_at, o.created_at) <= ifnull(?10, 9223372036854775807)
    AND (?10 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) < (?10, ?11))
ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
LIMIT ?12;

-- name: count
-- A negative LIMIT means no limit.
SELECT count(*) FROM (SELECT 1 FROM <<letters>>
    AND {{dead_letter_filter}} LIMIT ifnull(?10, -1));

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT topic, subscriber, error, count(*), without_detail
FROM (
    SELECT o.topic, o.subscriber, json_extract(o.errors, '$[#-1].text') AS error,
        json_extract(o.errors, '$[#-1].without_detail') AS without_detail
    FROM <<letters>>
        AND {{dead_letter_filter}}
    ORDER BY ifnull(o.settled_at, o.created_at) DESC, o.id DESC
    LIMIT ?10)
GROUP BY topic, subscriber, error, without_detail
ORDER BY 4 DESC, 1, 2, 3;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the payload only if it is being replaced.
SELECT o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share,
    o.key, iif(?2, o.payload, NULL), o.erased_at IS NOT NULL, o.redrives
FROM "main"."outbox" AS o
WHERE o.id = ?1 AND o.state = 'dead';

-- name: correct
-- Replaces each of payload, version, headers and topic whose parameter is not NULL. A row leaves its lane together with its topic.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET payload = ifnull(?2, payload), version = ifnull(?3, version), headers = iif(?4 IS NULL, headers, nullif(?4, '{}')),
    topic = ifnull(?5, topic), lane = iif(?5 IS NULL, lane, 0), blocked_key = iif(?5 IS NULL, blocked_key, 0)
WHERE id = ?1 AND state = 'dead' AND erased_at IS NULL;

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires, whether its expiry is in the
-- columns or in a header. If ?2 is true, a due time in the future is kept.
-- A superseded message, whose time limit is zero, stays expired.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'pending', attempts = 0, unsettled = 0, redrives = min(redrives + 1, 2000000000),
    fencing_token = NULL, leased_until = NULL, retry_at = NULL, settled_at = NULL, reconvert = NULL,
    on_expiry = CASE WHEN expires_after_ms = 0 AND on_expiry = 'delete' THEN on_expiry
        WHEN expires_after_ms IS NOT NULL OR instr(headers, 'outbox-expires') > 0 THEN 'deliver' ELSE on_expiry END,
    available_at = iif(lane > 0, available_at,
        max(iif(?2, available_at, 0), {{now}}))
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'dead' AND erased_at IS NULL;

-- name: note
-- The id of a discarded message can be published again, so a note with this id may already exist.
INSERT INTO "main"."outbox_discarded"
    (id, topic, subscriber, message_id, version, key, attempts, redrives, errors, reason, created_at, died_at)
SELECT o.id, o.topic, o.subscriber, o.message_id, o.version, o.key, o.attempts, o.redrives, o.errors, ?2, o.created_at,
    ifnull(o.settled_at, o.created_at)
FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'dead'
ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, subscriber = excluded.subscriber, message_id = excluded.message_id,
    version = excluded.version, key = excluded.key,
    attempts = excluded.attempts, redrives = excluded.redrives, errors = excluded.errors,
    reason = excluded.reason, created_at = excluded.created_at, died_at = excluded.died_at,
    discarded_at = excluded.discarded_at;

-- name: discard
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'dead';

-- name: sweep
-- Like `list`, but oldest first.
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors, o.created_at, ifnull(o.settled_at, o.created_at)
FROM <<letters>>
    AND {{dead_letter_filter}} AND ifnull(o.settled_at, o.created_at) >= ifnull(?10, 0)
    AND (?10 IS NULL OR (ifnull(o.settled_at, o.created_at), o.id) > (?10, ?11))
ORDER BY ifnull(o.settled_at, o.created_at), o.id
LIMIT ?12;

-- name: lock
-- Reads a chunk of a sweep again. The transaction already has the file's write lock.
SELECT o.id, ifnull(o.settled_at, o.created_at) FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'dead';

-- name: discarded
SELECT id, topic, subscriber, version, key, attempts, redrives, errors, created_at, died_at, reason, discarded_at
FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
WHERE (?1 IS NULL OR topic = ?1 OR (topic, subscriber) = (?2, ?3)) AND discarded_at <= ifnull(?4, 9223372036854775807)
    AND (?4 IS NULL OR (discarded_at, id) < (?4, ?5))
ORDER BY discarded_at DESC, id DESC
LIMIT ?6;

-- name: undeliverable
-- Finds each topic that has waiting rows with one index descent, and returns rows of the topics that are not valid. GLOB and
-- `length` stop at a NUL character. CROSS JOIN fixes the order of the join.
WITH RECURSIVE waiting (topic) AS (
    SELECT (SELECT o.topic FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.state = 'pending' AND o.unsettled = 0 ORDER BY o.topic LIMIT 1)
    UNION ALL
    SELECT (SELECT o.topic FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.state = 'pending' AND o.unsettled = 0 AND o.topic > waiting.topic ORDER BY o.topic LIMIT 1)
    FROM waiting WHERE waiting.topic IS NOT NULL
)
SELECT o.id FROM waiting CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_waiting"
WHERE (length(waiting.topic) NOT BETWEEN 1 AND 255 OR waiting.topic GLOB '*[^a-z0-9._-]*' OR instr(waiting.topic, char(0)) > 0)
    AND o.topic = waiting.topic AND o.state = 'pending' AND o.unsettled = 0
LIMIT ?1;

-- name: lock_undeliverable
-- Reads the topics again, because an operator may have corrected them since the search.
SELECT id, topic FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0;

-- name: dead_undeliverable
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'dead', attempts = 1, fencing_token = NULL, settled_at = {{now}}, errors = {{append_error(1, ?2)}}
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0;

-- name: give_up
-- The dead letter does not block its key. A pending row that has a token is in flight in its lane.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'dead', blocked_key = 0, retry_at = NULL, settled_at = {{now}}, errors = {{append_error(attempts, ?2)}}
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL;
