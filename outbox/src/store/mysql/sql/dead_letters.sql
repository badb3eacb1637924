-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.version, o.`key`, o.attempts, o.redrives, o.errors,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', COALESCE(o.settled_at, o.created_at))
FROM `outbox` AS o FORCE INDEX (dead)
WHERE o.state = 'dead'
    AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?5 MICROSECOND), '1970-01-01')
    AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
    AND (?1 IS NULL OR CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
        IN (SUBSTRING_INDEX(o.topic, '/', 1), SUBSTRING_INDEX(o.topic, '@', 1)))
    AND (?2 IS NULL OR o.`key` = ?2)
    AND (?3 IS NULL OR INSTR(
        JSON_UNQUOTE(JSON_EXTRACT(o.errors,
            CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) COLLATE utf8mb4_bin,
        ?3) > 0)
    AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?6 MICROSECOND), '9999-12-31')
    AND (?6 IS NULL OR (o.died_at, o.id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?6 MICROSECOND), ?7))
ORDER BY o.died_at DESC, o.id DESC
LIMIT ?8;

-- name: count
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` AS o FORCE INDEX (dead)
WHERE o.state = 'dead'
    AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?5 MICROSECOND), '1970-01-01')
    AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
    AND (?1 IS NULL OR CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
        IN (SUBSTRING_INDEX(o.topic, '/', 1), SUBSTRING_INDEX(o.topic, '@', 1)))
    AND (?2 IS NULL OR o.`key` = ?2)
    AND (?3 IS NULL OR INSTR(
        JSON_UNQUOTE(JSON_EXTRACT(o.errors,
            CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) COLLATE utf8mb4_bin,
        ?3) > 0) LIMIT ?6) AS counted;

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT latest.topic, latest.error, COUNT(*)
FROM (
    SELECT SUBSTRING_INDEX(o.topic, '/', 1) AS topic, JSON_UNQUOTE(JSON_EXTRACT(o.errors,
        CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) AS error
    FROM `outbox` AS o FORCE INDEX (dead)
    WHERE o.state = 'dead'
        AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?5 MICROSECOND), '1970-01-01')
        AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
        AND (?1 IS NULL OR CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
            IN (SUBSTRING_INDEX(o.topic, '/', 1), SUBSTRING_INDEX(o.topic, '@', 1)))
        AND (?2 IS NULL OR o.`key` = ?2)
        AND (?3 IS NULL OR INSTR(
            JSON_UNQUOTE(JSON_EXTRACT(o.errors,
                CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) COLLATE utf8mb4_bin,
            ?3) > 0)
    ORDER BY o.died_at DESC, o.id DESC
    LIMIT ?6) AS latest
GROUP BY latest.topic, latest.error
ORDER BY 3 DESC, 1, 2;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the key and payload only if the payload is being
-- replaced.
SELECT o.topic, IF(?2, o.`key`, NULL), IF(?2, o.payload, NULL) FROM `outbox` AS o
WHERE o.id = ?1 AND o.state = 'dead'
FOR UPDATE;

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires.
UPDATE JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.state = 'pending', o.attempts = 0, o.unsettled = 0, o.redrives = LEAST(o.redrives + 1, 2000000000),
    o.fencing_token = NULL,
    o.payload = IFNULL(?2, o.payload), o.version = IFNULL(?4, o.version),
    o.headers = IF(INSTR(o.headers, '"outbox-expires"') > 0,
        CONVERT(JSON_REPLACE(o.headers, '$."outbox-expires"', 'never') USING utf8mb4) COLLATE utf8mb4_bin, o.headers),
    o.available_at = IF(INSTR(o.topic, '/') > 0, o.available_at, UTC_TIMESTAMP(6)),
    o.leased_until = NULL, o.settled_at = NULL
WHERE o.state = 'dead' AND (?3 IS NULL OR (?3 IN (SUBSTRING_INDEX(o.topic, '/', 1), SUBSTRING_INDEX(o.topic, '@', 1))
    AND o.version BETWEEN ?5 AND ?4));

-- name: note
-- The id of a discarded message can be published again, so a note with this id may already exist.
REPLACE INTO `outbox_discarded`
    (id, topic, version, `key`, attempts, redrives, errors, reason, created_at, died_at)
SELECT o.id, SUBSTRING_INDEX(o.topic, '/', 1), o.version, o.`key`, o.attempts, o.redrives, o.errors, ?2, o.created_at,
    COALESCE(o.settled_at, o.created_at)
FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.state = 'dead'
FOR UPDATE /*!80001 OF o */;

-- name: discard
DELETE o FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.state = 'dead';

-- name: sweep
SELECT o.id, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.died_at)
FROM `outbox` AS o FORCE INDEX (dead)
WHERE o.state = 'dead'
    AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?5 MICROSECOND), '1970-01-01')
    AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
    AND (?1 IS NULL OR CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
        IN (SUBSTRING_INDEX(o.topic, '/', 1), SUBSTRING_INDEX(o.topic, '@', 1)))
    AND (?2 IS NULL OR o.`key` = ?2)
    AND (?3 IS NULL OR INSTR(
        JSON_UNQUOTE(JSON_EXTRACT(o.errors,
            CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) COLLATE utf8mb4_bin,
        ?3) > 0)
    AND o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?6 MICROSECOND), '1970-01-01')
    AND (?6 IS NULL OR (o.died_at, o.id) > ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?6 MICROSECOND), ?7))
ORDER BY o.died_at, o.id
LIMIT ?8
FOR UPDATE SKIP LOCKED;

-- name: discarded
SELECT id, topic, version, `key`, attempts, redrives, errors,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', created_at), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', died_at),
    reason, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', discarded_at)
FROM `outbox_discarded` FORCE INDEX (discarded_at)
WHERE (?1 IS NULL OR topic = CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin)
    AND discarded_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND), '9999-12-31')
    AND (?2 IS NULL OR (discarded_at, id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND), ?3))
ORDER BY discarded_at DESC, id DESC
LIMIT ?4;
