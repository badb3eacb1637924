-- name: by_id
SELECT o.id, o.topic, o.version, o.`key`, o.dedup_key, o.state, o.attempts, o.redrives, o.errors,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.leased_until), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.settled_at), o.fencing_token,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM `outbox` AS o
WHERE o.id = ?1;

-- name: by_dedup_key
SELECT o.id, o.topic, o.version, o.`key`, o.dedup_key, o.state, o.attempts, o.redrives, o.errors,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.leased_until), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.settled_at), o.fencing_token,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM `outbox` AS o
WHERE o.topic = CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = ?2;

-- name: discarded
SELECT id, topic, version, `key`, attempts, redrives, errors, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', died_at), reason, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', discarded_at)
FROM `outbox_discarded`
WHERE id = ?1;

-- name: contents
SELECT payload, headers FROM `outbox` WHERE id = ?1;

-- name: look
-- Reads the next page of rows from the index for their state, newest first, and returns those with the given key. The last row of
-- the page is always returned, to show how far the scan got. If no key is given, all rows match.
SELECT id, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', phase_at), IF(found, 1, 0), CAST(n AS SIGNED) FROM (
    SELECT id, phase_at, IFNULL(`key` = ?3, ?3 IS NULL) AS found, ROW_NUMBER() OVER (ORDER BY phase_at DESC, id DESC) AS n,
        COUNT(*) OVER () AS looked
    FROM (
        SELECT o.id, o.phase_at, o.`key` FROM `outbox` AS o FORCE INDEX (phase)
        WHERE o.topic = CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
            AND o.version = ?2 AND o.phase = ?7 AND o.phase_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), '9999-12-31')
            AND (?4 IS NULL OR (o.phase_at, o.id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?4 MICROSECOND), ?5))
        ORDER BY /*!80001 o.topic DESC, o.version DESC, o.phase DESC, */ o.phase_at DESC, o.id DESC
        LIMIT ?6) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;
