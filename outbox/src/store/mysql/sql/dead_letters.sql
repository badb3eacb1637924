-- name: by_time
-- This block or the next one fills `<<letters>>`. It reads the dead letters of all topics, in the order of their time.
`outbox` AS o FORCE INDEX (died) WHERE o.state = 'dead';

-- name: by_id
-- Those with the ids in ?9.
{{rows_by_id(?9, listed)}} WHERE o.state = 'dead';

-- name: of_route
-- The ids of up to ?8 dead letters of one route.
SELECT o.id FROM `outbox` AS o FORCE INDEX (route) WHERE {{in_bound_route}} AND o.phase = 'dead' LIMIT ?8;

-- name: of_range
SELECT o.id FROM {{rows_in_range}} AND o.phase = 'dead' LIMIT ?15;

-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.subscriber, o.version, o.`key`, o.attempts, o.redrives, o.errors, {{micros(o.created_at)}},
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', COALESCE(o.settled_at, o.created_at)), o.erased_at IS NOT NULL, o.blocked_key
FROM <<letters>>
    AND {{dead_letter_filter}} AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?10 MICROSECOND), '9999-12-31')
    AND (?10 IS NULL OR (o.died_at, o.id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?10 MICROSECOND), ?11))
ORDER BY o.died_at DESC, o.id DESC
LIMIT ?12;

-- name: count
SELECT COUNT(*) FROM (SELECT 1 FROM <<letters>>
    AND {{dead_letter_filter}} LIMIT ?10) AS counted;

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT latest.topic, latest.subscriber, latest.error, COUNT(*), latest.without_detail
FROM (
    SELECT o.topic, o.subscriber, {{last_error(text)}} AS error, {{last_error(without_detail)}} AS without_detail
    FROM <<letters>>
        AND {{dead_letter_filter}}
    ORDER BY o.died_at DESC, o.id DESC
    LIMIT ?10) AS latest
GROUP BY latest.topic, latest.subscriber, latest.error, latest.without_detail
ORDER BY 4 DESC, 1, 2, 3;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the payload only if it is being replaced.
SELECT o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share,
    o.`key`, IF(?2, o.payload, NULL), o.erased_at IS NOT NULL, o.redrives
FROM `outbox` AS o
WHERE o.id = ?1 AND o.state = 'dead'
FOR UPDATE;

-- name: correct
-- Replaces each of payload, version, headers and topic whose parameter is not NULL. A row leaves its lane together with its topic.
UPDATE `outbox` AS o
SET o.payload = IFNULL(?2, o.payload), o.version = IFNULL(?3, o.version),
    o.headers = IF(?4 IS NULL, o.headers, NULLIF(?4, '{}')), o.topic = IFNULL({{ascii(?5)}}, o.topic),
    o.lane = IF(?5 IS NULL, o.lane, 0), o.blocked_key = IF(?5 IS NULL, o.blocked_key, 0)
WHERE o.id = ?1 AND o.state = 'dead' AND o.erased_at IS NULL;

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires, whether its expiry is in the
-- columns or in a header. If ?2 is true, a due time in the future is kept.
-- A superseded message, whose time limit is zero, stays expired.
UPDATE {{rows_by_id(?1, listed)}}
SET o.state = 'pending', o.attempts = 0, o.unsettled = 0, o.redrives = LEAST(o.redrives + 1, 2000000000),
    o.fencing_token = NULL, o.leased_until = NULL, o.retry_at = NULL, o.settled_at = NULL, o.reconvert = NULL,
    o.on_expiry = CASE WHEN o.expires_after_ms = 0 AND o.on_expiry = 'delete' THEN o.on_expiry
        WHEN o.expires_after_ms IS NOT NULL OR INSTR(o.headers, 'outbox-expires') > 0 THEN 'deliver' ELSE o.on_expiry END,
    o.available_at = IF(o.lane > 0 OR (?2 AND o.available_at > UTC_TIMESTAMP(6)), o.available_at, UTC_TIMESTAMP(6))
WHERE o.state = 'dead' AND o.erased_at IS NULL;

-- name: note
-- The id of a discarded message can be published again, so a note with this id may already exist.
REPLACE INTO `outbox_discarded`
    (id, topic, subscriber, message_id, version, `key`, attempts, redrives, errors, reason, created_at, died_at)
SELECT o.id, o.topic, o.subscriber, o.message_id, o.version, o.`key`, o.attempts, o.redrives, o.errors, ?2, o.created_at,
    COALESCE(o.settled_at, o.created_at)
FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'dead'
FOR UPDATE /*!80001 OF o */;

-- name: discard
DELETE o FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'dead';

-- name: sweep
-- Like `list`, but oldest first.
SELECT o.id, o.topic, o.subscriber, o.version, o.`key`, o.attempts, o.redrives, o.errors, {{micros(o.created_at)}}, {{micros(o.died_at)}}
FROM <<letters>>
    AND {{dead_letter_filter}} AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?10 MICROSECOND), '1970-01-01')
    AND (?10 IS NULL OR (o.died_at, o.id) > ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?10 MICROSECOND), ?11))
ORDER BY o.died_at, o.id
LIMIT ?12;

-- name: lock
-- Locks a chunk of a sweep. Locked rows are skipped, because another transaction is already dealing with them.
SELECT o.id, {{micros(o.died_at)}} FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'dead'
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: discarded
SELECT id, topic, subscriber, version, `key`, attempts, redrives, errors, {{micros(created_at)}}, {{micros(died_at)}},
    reason, {{micros(discarded_at)}}
FROM `outbox_discarded` FORCE INDEX (discarded_at)
WHERE (?1 IS NULL OR topic = {{ascii(?1)}}
        OR (topic = {{ascii(?2)}} AND subscriber = {{ascii(?3)}}))
    AND discarded_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
    AND (?4 IS NULL OR (discarded_at, id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), ?5))
ORDER BY discarded_at DESC, id DESC
LIMIT ?6;

-- name: first_topic
SELECT topic FROM `outbox` FORCE INDEX (route) ORDER BY topic LIMIT 1;

-- name: next_topic
-- Skips the topics that are known to be valid.
SELECT topic FROM `outbox` FORCE INDEX (route)
WHERE topic > {{ascii(?1)}} AND topic NOT IN ('<<valid>>')
ORDER BY topic LIMIT 1;

-- name: undeliverable
-- Returns waiting rows of one route.
SELECT id FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = 'pending'
ORDER BY phase_at LIMIT ?8;

-- name: lock_undeliverable
-- Reads the topics again, because an operator may have corrected them since the search. The column's collation ignores trailing
-- spaces, so they do not keep a relay from delivering a row.
SELECT o.id, RTRIM(o.topic) FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'pending' AND o.unsettled = 0
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: dead_undeliverable
UPDATE {{rows_by_id(?1, listed)}}
SET o.state = 'dead', o.attempts = 1, o.fencing_token = NULL, o.settled_at = UTC_TIMESTAMP(6),
    o.errors = {{append_error(1, CONVERT(?2 USING utf8mb4))}}
WHERE o.state = 'pending' AND o.unsettled = 0;

-- name: give_up
-- The dead letter does not block its key. A pending row that has a token is in flight in its lane.
UPDATE {{rows_by_id(?1, listed)}}
SET o.state = 'dead', o.blocked_key = 0, o.retry_at = NULL, o.settled_at = UTC_TIMESTAMP(6),
    o.errors = {{append_error(o.attempts, CONVERT(?2 USING utf8mb4))}}
WHERE o.state = 'pending' AND o.unsettled = 0 AND o.fencing_token IS NULL;
