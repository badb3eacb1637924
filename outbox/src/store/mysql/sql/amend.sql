-- name: cancel_by_id
DELETE o FROM `outbox` AS o FORCE INDEX (PRIMARY)
WHERE INSTR(o.topic, '/') = 0 AND INSTR(o.topic, '@') = 0 AND o.state = 'pending' AND o.id = ?;

-- name: cancel_by_dedup_key
DELETE o FROM `outbox` AS o FORCE INDEX (dedup)
WHERE o.state = 'pending' AND o.topic = CONVERT(CONVERT(? USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = ?;

-- name: reschedule_by_id
-- An unsettled row is due at `leased_until`, so that column moves too. Each assignment computes the due time itself, because the
-- session's SQL mode decides whether it sees the results of earlier assignments. If the message has an expiry, it counts from the
-- new due time.
UPDATE `outbox` AS o FORCE INDEX (PRIMARY)
SET o.available_at = IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
    GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))),
        o.leased_until = IF(o.unsettled > 0,
            IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
                GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))), NULL),
        o.headers = IF(INSTR(o.headers, '"outbox-expires"') > 0, CONVERT(JSON_REPLACE(o.headers, '$."outbox-expires"', CONCAT(
            GREATEST(TIMESTAMPDIFF(MICROSECOND, o.created_at, IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
                GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND)))), 0) * 0.000001,
            '+', SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(o.headers, '$."outbox-expires"')), '+', -1))) USING utf8mb4)
                COLLATE utf8mb4_bin, o.headers)
WHERE INSTR(o.topic, '/') = 0 AND o.state = 'pending' AND o.id = ?;

-- name: reschedule_by_dedup_key
UPDATE `outbox` AS o FORCE INDEX (dedup)
SET o.available_at = IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
    GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))),
        o.leased_until = IF(o.unsettled > 0,
            IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
                GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))), NULL),
        o.headers = IF(INSTR(o.headers, '"outbox-expires"') > 0, CONVERT(JSON_REPLACE(o.headers, '$."outbox-expires"', CONCAT(
            GREATEST(TIMESTAMPDIFF(MICROSECOND, o.created_at, IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
                GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND)))), 0) * 0.000001,
            '+', SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(o.headers, '$."outbox-expires"')), '+', -1))) USING utf8mb4)
                COLLATE utf8mb4_bin, o.headers)
WHERE o.state = 'pending' AND o.topic = CONVERT(CONVERT(? USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = ?;

-- name: state_by_id
-- A locking read, so that it returns the current row instead of the transaction's snapshot.
SELECT o.state, o.topic FROM `outbox` AS o FORCE INDEX (PRIMARY) WHERE o.id = ? FOR UPDATE;

-- name: state_by_dedup_key
SELECT o.state, o.topic FROM `outbox` AS o FORCE INDEX (dedup)
WHERE o.topic = CONVERT(CONVERT(? USING utf8mb4) USING ascii) COLLATE ascii_bin AND o.dedup_key = ? FOR UPDATE;
