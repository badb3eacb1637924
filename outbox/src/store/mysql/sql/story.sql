-- name: by_id
SELECT {{message_row_columns}}
FROM `outbox` AS o
WHERE o.id = ?1;

-- name: by_ids
SELECT {{message_row_columns}}
FROM {{rows_by_id(?1, asked)}};

-- name: by_dedup_key
-- Without a subscriber, finds the published message, or else one of its copies.
SELECT {{message_row_columns}}
FROM `outbox` AS o FORCE INDEX (dedup)
WHERE o.topic = {{ascii(?1)}} AND o.dedup_key = ?3 AND {{ascii(?2)}} IN ('', o.subscriber)
ORDER BY o.subscriber
LIMIT 1;

-- name: copies
SELECT {{message_row_columns}}
FROM `outbox` AS o FORCE INDEX (copies)
WHERE o.message_id = ?1;

-- name: discarded
SELECT id, topic, subscriber, version, `key`, attempts, redrives, errors, {{micros(created_at)}},
    {{micros(died_at)}}, reason, {{micros(discarded_at)}}, message_id
FROM `outbox_discarded`
WHERE id = ?1;

-- name: discarded_copies
SELECT id, topic, subscriber, version, `key`, attempts, redrives, errors, {{micros(created_at)}},
    {{micros(died_at)}}, reason, {{micros(discarded_at)}}, message_id
FROM `outbox_discarded`
WHERE message_id = ?1;

-- name: headers
SELECT headers FROM `outbox` WHERE id = ?1;

-- name: contents
SELECT payload, headers FROM `outbox` WHERE id = ?1;

-- name: seq
SELECT seq FROM `outbox` WHERE id = ?1;

-- name: look
-- Reads a route's next page of rows from the index for their state, newest first, and returns those with the given key. The last
-- row of the page is always returned, to show how far the scan got. If no key is given, all rows match. After the route, it binds
-- the key, the cursor's time and id, the page size, the cursor's `seq`, and the phase.
SELECT id, {{micros(phase_at)}}, IF(found, 1, 0), CAST(n AS SIGNED) FROM (
    SELECT id, phase_at, IFNULL(`key` = ?8, ?8 IS NULL) AS found,
        ROW_NUMBER() OVER (ORDER BY phase_at DESC, seq DESC, id DESC) AS n, COUNT(*) OVER () AS looked
    FROM (
        SELECT o.id, o.phase_at, o.seq, o.`key` FROM `outbox` AS o FORCE INDEX (route)
        WHERE o.topic = {{ascii(?1)}} AND o.subscriber = {{ascii(?2)}}
            AND o.lane = ?3 AND o.blocked_key = ?4 AND o.version = ?5 AND o.sealed = ?6 AND o.share = ?7 AND o.phase = ?13
            AND o.phase_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?9 MICROSECOND), '9999-12-31')
            AND (?9 IS NULL OR (o.phase_at, o.seq, o.id) < ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?9 MICROSECOND), ?12, ?10))
        ORDER BY /*!80001 o.topic DESC, o.subscriber DESC, o.lane DESC, o.blocked_key DESC, o.version DESC, o.sealed DESC,
            o.share DESC, o.phase DESC, */ o.phase_at DESC, o.seq DESC, o.id DESC
        LIMIT ?11) AS next) AS numbered
WHERE found OR n = looked
ORDER BY n;
