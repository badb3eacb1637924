-- name: open
-- With ON DUPLICATE KEY, the number of changed rows would depend on the pool's connection options.
INSERT IGNORE INTO `outbox_traffic` (minute, topic) VALUES (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND, '');

-- name: forget
DELETE FROM `outbox_traffic` WHERE minute <= TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND;

-- name: add
-- Binds `[[topic, subscriber, delivered, failed, delay_ms, backlog, backlog_capped], ...]`. The list is sorted, so that all relays lock
-- the rows in the same order.
INSERT INTO `outbox_traffic` (minute, topic, subscriber, delivered, failed, delay_ms, backlog, backlog_capped, counted_at)
SELECT TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND, e.*, TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?3 MICROSECOND
FROM JSON_TABLE(?2, '$[*]' COLUMNS (
    e_topic VARCHAR(255) PATH '$[0]', e_subscriber VARCHAR(255) PATH '$[1]', e_delivered BIGINT PATH '$[2]', e_failed BIGINT PATH '$[3]',
    e_delay BIGINT PATH '$[4]', e_backlog BIGINT PATH '$[5]', e_capped INT PATH '$[6]')) AS e
ON DUPLICATE KEY UPDATE
    delivered = delivered + VALUES(delivered), failed = failed + VALUES(failed), delay_ms = GREATEST(delay_ms, VALUES(delay_ms)),
    backlog = GREATEST(backlog, VALUES(backlog)), backlog_capped = backlog_capped OR VALUES(backlog_capped),
    counted_at = COALESCE(counted_at, VALUES(counted_at));

-- name: read
-- DISTINCT makes the server store the list once, with an index.
SELECT {{micros(minute)}}, topic, subscriber, delivered, failed, delay_ms, backlog, backlog_capped, {{micros(counted_at)}}
FROM `outbox_traffic` STRAIGHT_JOIN (
    SELECT DISTINCT name FROM JSON_TABLE(?2, '$[*]' COLUMNS (name VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin PATH '$')) AS listed
) AS wanted ON wanted.name = topic
WHERE minute >= TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND;

-- name: backlog
-- Counts the rows of one route that are due or in flight, up to ?8 of each kind, and returns the earliest due time among those that wait.
SELECT
    (SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'pending' AND o.phase_at <= UTC_TIMESTAMP(6) LIMIT ?8) AS counted)
    + (SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'leased' LIMIT ?8) AS counted),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'pending'
        ORDER BY o.phase_at LIMIT 1));

-- name: backlog_in_range
-- Like `backlog`, for each route of a range.
SELECT {{route_of(o)}},
    {{count_in_range(o.phase = 'pending' AND o.phase_at <= UTC_TIMESTAMP(6))}} + {{count_in_range(o.phase = 'leased')}},
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', MIN(IF(o.phase = 'pending', o.phase_at, NULL)))
FROM {{rows_in_range}}
GROUP BY {{route_of(o)}};
